package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// importing bounds how long noded may take to import all archives.
const importing = 10 * time.Minute

// readArchives reads the archives in dir as one.
func readArchives(dir string) (archive, error) {
	all := archive{images: map[string]string{}, blobs: map[string]blob{}}
	paths, err := filepath.Glob(filepath.Join(dir, "*.tar"))
	if err != nil {
		return all, err
	}
	if len(paths) == 0 {
		return all, fmt.Errorf("no image archives in %s; packaging/images/build makes them", dir)
	}
	for _, path := range paths {
		a, err := readArchive(path)
		if err != nil {
			return all, err
		}
		maps.Copy(all.images, a.images)
		maps.Copy(all.blobs, a.blobs)
	}
	return all, nil
}

// preload hands the archives in hostDir to noded on every host, and waits until containerd has all the images that are
// to be in them: by name and content, as it may have had others of that name.
func preload(ctx context.Context, c testbed.Cluster, all archive, hostDir string, screen io.Writer) error {
	var images []string
	for name, digest := range all.images {
		images = append(images, name+"@"+digest)
	}
	ctx, cancel := context.WithTimeout(ctx, importing)
	defer cancel()
	for i := 1; i <= testbed.Hosts; i++ {
		if _, err := c.Sh(ctx, i, `cd /var/lib/noded/images
			for f in `+hostDir+`/*.tar; do n=$(basename "$f")
				[ "$n" -nt "$f" ] && [ "$(stat -c %s "$n")" = "$(stat -c %s "$f")" ] || { cp "$f" ".$n.part"; mv ".$n.part" "$n"; }
			done`); err != nil {
			return fmt.Errorf("hand images to host %d: %w", i, err)
		}
	}
	said := time.Now()
	for i := 1; i <= testbed.Hosts; i++ {
		for {
			have, err := c.Sh(ctx, i, "ctr -n k8s.io images ls | awk '{print $1 \"@\" $3}'")
			if err != nil {
				return fmt.Errorf("list images of host %d: %w", i, err)
			}
			lacks := unknown(slices.Values(images), strings.Fields(have))
			if len(lacks) == 0 {
				break
			}
			if time.Since(said) > 5*time.Second {
				fmt.Fprintf(screen, "host %d imports images, %d of %d to go\n", i, len(lacks), len(images))
				said = time.Now()
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("host %d has not imported %s (see journalctl -u noded there): %w", i, strings.Join(lacks, " "), ctx.Err())
			case <-time.After(time.Second):
			}
		}
	}
	fmt.Fprintf(screen, "%d images on every host\n", len(images))
	return nil
}
