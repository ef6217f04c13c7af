package intake

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	maxControlArchiveSize = 64 << 20
	maxControlSize        = 1 << 20
)

// readInstalledPackages returns the control fields of the host's packages.
func readInstalledPackages(root string) (installed []apt.Paragraph, err error) {
	f, err := os.Open(root + "/var/lib/dpkg/status")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for p, err := range apt.Paragraphs(f) {
		if err != nil {
			return nil, err
		}
		if status := p.Get("Status"); !strings.HasSuffix(status, "not-installed") && !strings.HasSuffix(status, "config-files") {
			installed = append(installed, p)
		}
	}
	return installed, nil
}

// Control returns the control fields of a .deb file. It fails if dpkg-deb cannot unpack the file.
func Control(ctx context.Context, deb archive.File) (apt.Paragraph, error) {
	err := readPackageArchive(ctx, deb.Reader(), "--fsys-tarfile", func(files io.Reader) error {
		_, err := io.Copy(io.Discard, new(inputlimit.Expansion).Reader(files, deb.Size))
		return err
	})
	if err != nil {
		return "", err
	}
	return readControl(ctx, deb.Reader())
}

// readPackageControl returns the control file of a stored package.
func readPackageControl(ctx context.Context, blobs *supply.BlobStore, sum digest.Digest) (apt.Paragraph, error) {
	deb, err := blobs.Open(sum)
	if err != nil {
		return "", err
	}
	defer deb.Close()
	return readControl(ctx, deb)
}

// readControl extracts nothing to disk, because it may run as the user who owns the cluster's keys.
func readControl(ctx context.Context, deb io.Reader) (apt.Paragraph, error) {
	var control []byte
	err := readPackageArchive(ctx, deb, "--ctrl-tarfile", func(files io.Reader) (err error) {
		control, err = findControlFile(io.LimitReader(files, maxControlArchiveSize))
		return err
	})
	return apt.Paragraph(control), err
}

// readPackageArchive calls read with the tar archive of a package that an option of dpkg-deb selects.
func readPackageArchive(ctx context.Context, deb io.Reader, option string, read func(io.Reader) error) error {
	var stderr bytes.Buffer
	c := exec.CommandContext(ctx, "dpkg-deb", option, "-")
	c.Stdin, c.Stderr = deb, &stderr
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	readErr := read(out)
	_ = out.Close() // stops dpkg-deb if its output exceeds a limit
	waitErr := c.Wait()
	if errors.Is(readErr, inputlimit.ErrExceeded) {
		return readErr
	}
	if err := errors.Join(readErr, waitErr); err != nil {
		return fmt.Errorf("the file is damaged or not a valid Debian package: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return nil
}

// findControlFile reads a package's control archive to its end.
func findControlFile(r io.Reader) (control []byte, err error) {
	for entries := tar.NewReader(r); ; {
		h, err := entries.Next()
		switch {
		case errors.Is(err, io.EOF) && control != nil:
			_, err = io.Copy(io.Discard, r)
			return control, err
		case err != nil:
			return nil, fmt.Errorf("find the control file: %w", err)
		case path.Base(h.Name) != "control":
			continue
		case control != nil || h.Typeflag != tar.TypeReg || h.Size > maxControlSize:
			return nil, errors.New("the control file is repeated, too large or not a regular file")
		}
		if control, err = io.ReadAll(entries); err != nil {
			return nil, err
		}
	}
}
