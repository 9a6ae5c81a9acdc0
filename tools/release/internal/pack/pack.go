// Package pack writes reproducible archives: the files are sorted by name, share one timestamp, and have no
// owner.
package pack

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// File is a file of an archive.
type File struct {
	Name string
	Mode int64
	Data []byte
}

// Read reads the file at from, and gives it a name and a mode for an archive.
func Read(name string, mode int64, from string) (File, error) {
	data, err := os.ReadFile(from)
	return File{Name: name, Mode: mode, Data: data}, err
}

// Folder reads all files of a folder. Their names begin with a prefix, and none is executable.
func Folder(prefix, folder string) ([]File, error) {
	var files []File
	err := filepath.WalkDir(folder, func(at string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		name, err := filepath.Rel(folder, at)
		if err != nil {
			return err
		}
		file, err := Read(path.Join(prefix, filepath.ToSlash(name)), 0o644, at)
		files = append(files, file)
		return err
	})
	return files, err
}

// Tar writes an archive whose files all have the timestamp at.
func Tar(w io.Writer, at time.Time, files []File) error {
	archive := tar.NewWriter(w)
	for _, f := range slices.SortedFunc(slices.Values(files), func(a, b File) int { return cmp.Compare(a.Name, b.Name) }) {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: f.Name, Mode: f.Mode, Size: int64(len(f.Data)), ModTime: at, Format: tar.FormatUSTAR}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(f.Data); err != nil {
			return err
		}
	}
	return archive.Close()
}

// TarGz returns a compressed archive.
func TarGz(at time.Time, files []File) ([]byte, error) {
	var packed bytes.Buffer
	zip := gzip.NewWriter(&packed)
	if err := errors.Join(Tar(zip, at, files), zip.Close()); err != nil {
		return nil, err
	}
	return packed.Bytes(), nil
}

// Files returns the files of a compressed archive.
func Files(r io.Reader) ([]File, error) {
	zip, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	var files []File
	for archive := tar.NewReader(zip); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		data, err := io.ReadAll(archive)
		if err != nil {
			return nil, err
		}
		files = append(files, File{Name: header.Name, Mode: header.Mode, Data: data})
	}
}
