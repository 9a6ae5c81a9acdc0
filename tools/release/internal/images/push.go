package images

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// Moved returns the name of an image in another registry, which may have a path. The chart finds it
// there with global.imageRegistryOverride.
func Moved(image, registry string) string {
	host, path, found := strings.Cut(image, "/")
	if !found || !strings.ContainsAny(host, ".:") && host != "localhost" {
		path = image
	}
	return strings.TrimSuffix(registry, "/") + "/" + path
}

// Push pushes all images of an archive, with the credentials that docker or podman has stored. If registry is
// not empty, it replaces the registry in each image's name. Push returns the names of the images.
func Push(ctx context.Context, archive, registry string, options ...name.Option) ([]string, error) {
	dir, err := os.MkdirTemp("", "images")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := unpack(archive, dir); err != nil {
		return nil, err
	}
	all, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return nil, fmt.Errorf("%s is not an archive of images: %w", archive, err)
	}
	manifest, err := all.IndexManifest()
	if err != nil {
		return nil, err
	}
	var pushed []string
	for _, d := range manifest.Manifests {
		image, hasTag := d.Annotations[refName]
		if !hasTag {
			continue
		}
		if registry != "" {
			image = Moved(image, registry)
		}
		to, err := name.NewTag(image, options...)
		if err != nil {
			return pushed, err
		}
		index, err := all.ImageIndex(d.Digest)
		if err != nil {
			return pushed, err
		}
		if err := remote.WriteIndex(to, index, remote.WithContext(ctx), remote.WithAuthFromKeychain(authn.DefaultKeychain)); err != nil {
			return pushed, fmt.Errorf("push %s: %w", image, err)
		}
		pushed = append(pushed, image)
	}
	return pushed, nil
}
