package images

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"github.com/holdfast-ipam/holdfast/tools/release/internal/pack"
)

// Programs find an image in an archive by these annotations. The OCI defines the first, and containerd the
// second.
const (
	refName        = "org.opencontainers.image.ref.name"
	containerdName = "io.containerd.image.name"
)

// Write writes images into one archive, an OCI image layout. Each image has a second entry with its digest as its
// name, because containerd looks for that name if a pod names a digest, and does not make it in an import.
func Write(w io.Writer, at time.Time, images ...Image) error {
	var all v1.ImageIndex = empty.Index
	for _, image := range images {
		index, err := image.index()
		if err != nil {
			return err
		}
		full, err := fullName(image.Name)
		if err != nil {
			return err
		}
		digest, err := index.Digest()
		if err != nil {
			return err
		}
		byDigest := full[:strings.LastIndex(full, ":")] + "@" + digest.String()
		all = mutate.AppendManifests(all,
			mutate.IndexAddendum{Add: index, Annotations: map[string]string{refName: image.Name, containerdName: full}},
			mutate.IndexAddendum{Add: index, Annotations: map[string]string{containerdName: byDigest}})
	}
	dir, err := os.MkdirTemp("", "images")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if _, err := layout.Write(dir, all); err != nil {
		return err
	}
	files, err := pack.Folder("", dir)
	if err != nil {
		return err
	}
	return pack.Tar(w, at, files)
}

// Digests returns the digest of each image in an archive, by its name.
func Digests(archive string) (map[string]string, error) {
	file, err := os.Open(archive)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	files := tar.NewReader(file)
	header, err := files.Next()
	for err == nil && header.Name != "index.json" {
		header, err = files.Next()
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not an archive of images: %w", archive, err)
	}
	index, err := v1.ParseIndexManifest(files)
	if err != nil {
		return nil, fmt.Errorf("the index of %s: %w", archive, err)
	}
	digests := map[string]string{}
	for _, d := range index.Manifests {
		if image, ok := d.Annotations[refName]; ok {
			digests[image] = d.Digest.String()
		}
	}
	return digests, nil
}

// fullName returns the name under which a container runtime keeps an image.
func fullName(image string) (string, error) {
	tag, err := name.NewTag(image)
	if err != nil {
		return "", err
	}
	return strings.Replace(tag.Name(), name.DefaultRegistry+"/", "docker.io/", 1), nil
}

// unpack writes the files of an archive into a folder.
func unpack(archive, folder string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	for files := tar.NewReader(file); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s is not an archive of images: %w", archive, err)
		}
		if header.Typeflag != tar.TypeReg {
			continue
		}
		if err := write(root, header.Name, files); err != nil {
			return err
		}
	}
}

func write(root *os.Root, name string, data io.Reader) error {
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	file, err := root.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, data)
	return errors.Join(err, file.Close())
}
