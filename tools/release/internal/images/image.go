// Package images makes container images of static programs, keeps them in one archive, and pushes
// them to a registry. It needs no container runtime.
package images

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/holdfast-ipam/holdfast/tools/release/internal/pack"
)

// Image is a Linux image that contains only its files, without a base image.
type Image struct {
	// Name is the reference that pods use, such as registry.example/holdfast:0.2.0.
	Name       string
	Entrypoint string
	Labels     map[string]string
	Time       time.Time
	// Files lists the files for each GOARCH.
	Files map[string][]pack.File
}

// index returns an index that has the image for each architecture.
func (i Image) index() (v1.ImageIndex, error) {
	var index v1.ImageIndex = empty.Index
	for _, arch := range slices.Sorted(maps.Keys(i.Files)) {
		image, err := i.build(arch)
		if err != nil {
			return nil, err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: image, Platform: &v1.Platform{OS: "linux", Architecture: arch},
		})
	}
	// Registries read the description of an image for several platforms from the index, not from the labels.
	return mutate.Annotations(index, i.Labels).(v1.ImageIndex), nil
}

func (i Image) build(arch string) (v1.Image, error) {
	packed, err := pack.TarGz(i.Time, i.Files[arch])
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(packed)), nil
	}, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	created := v1.Time{Time: i.Time}
	image, err := mutate.ConfigFile(base, &v1.ConfigFile{
		OS: "linux", Architecture: arch, Created: created,
		Config: v1.Config{Entrypoint: []string{i.Entrypoint}, Labels: i.Labels},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: created}})
}
