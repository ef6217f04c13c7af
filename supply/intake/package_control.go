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

	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/apt"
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

// readPackageControl returns the control file of a stored package. Unlike Control, it extracts nothing to disk, because
// it runs as the user who owns the cluster's keys.
func readPackageControl(ctx context.Context, blobs *supply.BlobStore, sum digest.Digest) (apt.Paragraph, error) {
	deb, err := blobs.Open(sum)
	if err != nil {
		return "", err
	}
	defer deb.Close()
	var stderr bytes.Buffer
	c := exec.CommandContext(ctx, "dpkg-deb", "--ctrl-tarfile", "-")
	c.Stdin, c.Stderr = deb, &stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return "", err
	}
	control, err := findControlFile(io.LimitReader(out, maxControlArchiveSize))
	_ = out.Close() // stops dpkg-deb if its output exceeds the limit
	if err := errors.Join(err, c.Wait()); err != nil {
		return "", fmt.Errorf("the file is not a valid Debian package: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return apt.Paragraph(control), nil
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
