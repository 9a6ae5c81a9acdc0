package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

// checkPublic pulls the images and the chart of a published release without credentials. The error names each
// one that a user could not pull.
func (r release) checkPublic(ctx context.Context) error {
	if err := r.checkSettings(); err != nil {
		return err
	}
	if r.registry == "" {
		return errors.New("-check-public needs the -registry that has the release")
	}
	var failures []error
	for _, repository := range []string{ownImage, multusImage, chartRepository} {
		tag, err := name.NewTag(r.image(repository))
		if err != nil {
			return err
		}
		if err := pullAnonymously(ctx, tag); err != nil {
			failures = append(failures, explainFailedPull(tag, err))
			continue
		}
		fmt.Printf("==> %s can be pulled without a login\n", tag)
	}
	return errors.Join(failures...)
}

// pullAnonymously downloads a chart, or an image for all its platforms.
func pullAnonymously(ctx context.Context, ref name.Reference) error {
	found, err := remote.Get(ref, remote.WithContext(ctx), remote.WithAuth(authn.Anonymous))
	if err != nil {
		return err
	}
	if !found.MediaType.IsIndex() {
		image, err := found.Image()
		if err != nil {
			return err
		}
		return downloadBlobs(image)
	}
	index, err := v1.ParseIndexManifest(bytes.NewReader(found.Manifest))
	if err != nil {
		return err
	}
	for _, platform := range index.Manifests {
		if err := pullAnonymously(ctx, ref.Context().Digest(platform.Digest.String())); err != nil {
			return err
		}
	}
	return nil
}

// downloadBlobs reads an image's configuration and layers to their end, which verifies their digests.
func downloadBlobs(image v1.Image) error {
	if _, err := image.RawConfigFile(); err != nil {
		return err
	}
	layers, err := image.Layers()
	if err != nil {
		return err
	}
	for _, layer := range layers {
		blob, err := layer.Compressed()
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, blob)
		if err := errors.Join(err, blob.Close()); err != nil {
			return err
		}
	}
	return nil
}

// explainFailedPull says how to make a repository public if the registry has asked for a login.
func explainFailedPull(tag name.Tag, err error) error {
	status := 0
	if answer, ok := errors.AsType[*transport.Error](err); ok {
		status = answer.StatusCode
	}
	if status != http.StatusUnauthorized && status != http.StatusForbidden {
		return fmt.Errorf("%s cannot be pulled: %w", tag, err)
	}
	remedy := "Make the repository public in the registry's settings"
	if owner, pack, _ := strings.Cut(tag.RepositoryStr(), "/"); tag.RegistryStr() == "ghcr.io" {
		remedy = fmt.Sprintf("A new package on GitHub can be private. Open https://github.com/orgs/%s/packages/container/%s/settings "+
			"(/users/ instead of /orgs/ for a personal account), and choose Change visibility, Public. "+
			"An organisation must allow public packages in its settings first", owner, url.PathEscape(pack))
	}
	return fmt.Errorf("%s cannot be pulled without a login. %s. Then repeat this check. The registry says: %w", tag, remedy, err)
}
