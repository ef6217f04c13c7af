package pack

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// goModule is a Go module that is linked into a binary. The standard library has the path "stdlib".
type goModule struct{ path, version string }

// packageModules returns the modules of the Go binaries in a Debian package.
func packageModules(ctx context.Context, deb archive.File) ([]goModule, error) {
	files := Stream(func(w io.Writer) error {
		c := exec.CommandContext(ctx, "dpkg-deb", "--fsys-tarfile", "/dev/stdin")
		c.Stdin, c.Stdout = deb.Reader(), w
		return c.Run()
	})
	defer files.Close()
	return modulesInTar(files)
}

// imageModules returns the modules of the Go binaries in an image. d is the digest of a manifest or an index.
func imageModules(image oci.Image, d digest.Digest) (all []goModule, err error) {
	f, ok := image.Parts[d]
	if !ok { // a platform that the archive leaves out
		return nil, nil
	}
	b, err := f.ReadAll(oci.LargestManifest)
	if err != nil {
		return nil, err
	}
	m, err := oci.Parse(b)
	if err != nil {
		return nil, err
	}
	for _, child := range m.Manifests {
		found, err := imageModules(image, child.Digest)
		if all = append(all, found...); err != nil {
			return nil, err
		}
	}
	for _, l := range m.Layers {
		f, ok := image.Parts[l.Digest]
		if !ok || !strings.Contains(l.MediaType, ".tar") { // attestations are layers too
			continue
		}
		layer, err := archive.Decompressed(f)
		if err == nil {
			var found []goModule
			found, err = modulesInTar(cmp.Or(layer, io.Reader(f.Reader())))
			all = append(all, found...)
		}
		if err != nil {
			return nil, fmt.Errorf("layer %s: %w", l.Digest, err)
		}
	}
	return all, nil
}

// modulesInTar returns the modules of all Go binaries in a tar stream.
func modulesInTar(files io.Reader) (all []goModule, err error) {
	for t := tar.NewReader(files); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return nil, err
		}
		r := bufio.NewReader(t)
		if magic, _ := r.Peek(4); h.Mode&0o111 == 0 || !bytes.Equal(magic, []byte("\x7fELF")) {
			continue
		}
		found, err := modulesInBinary(r)
		if all = append(all, found...); err != nil {
			return nil, fmt.Errorf("%s: %w", h.Name, err)
		}
	}
}

func modulesInBinary(program io.Reader) ([]goModule, error) {
	var o archive.Opened
	defer o.Close()
	f, err := o.Spool(program)
	if err != nil {
		return nil, err
	}
	info, err := buildinfo.Read(f)
	if err != nil {
		return nil, nil // not a Go binary
	}
	version, _, _ := strings.Cut(info.GoVersion, " ")
	all := []goModule{{"stdlib", "v" + strings.TrimPrefix(version, "go")}}
	for _, m := range info.Deps {
		if m.Replace != nil && strings.HasPrefix(m.Replace.Version, "v") { // a replacement by a local directory has no version
			m = m.Replace
		}
		all = append(all, goModule{m.Path, m.Version})
	}
	return all, nil
}
