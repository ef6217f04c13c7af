package main

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// archive is what a file of packaging/images/pack holds.
type archive struct {
	images map[string]string // full name: digest of its manifest
	blobs  map[string]blob   // by digest
}

// blob is a part of a file.
type blob struct {
	path      string
	from, len int64
}

func readArchive(path string) (archive, error) {
	f, err := os.Open(path)
	if err != nil {
		return archive{}, err
	}
	defer f.Close()
	a := archive{images: map[string]string{}, blobs: map[string]blob{}}
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return archive{}, fmt.Errorf("%s: %w", path, err)
		}
		if hash, ok := strings.CutPrefix(h.Name, "blobs/sha256/"); ok {
			at, err := f.Seek(0, io.SeekCurrent) // tar reads no further than its header
			if err != nil {
				return archive{}, err
			}
			a.blobs["sha256:"+hash] = blob{path, at, h.Size}
		}
		if h.Name != "index.json" {
			continue
		}
		var index struct {
			Manifests []struct {
				Digest      string
				Annotations map[string]string
			}
		}
		if err := json.NewDecoder(r).Decode(&index); err != nil {
			return archive{}, fmt.Errorf("%s: index.json: %w", path, err)
		}
		for _, m := range index.Manifests {
			a.images[m.Annotations["io.containerd.image.name"]] = m.Digest
		}
	}
	if len(a.images) == 0 {
		return archive{}, fmt.Errorf("%s: no index.json in it, or no image", path)
	}
	return a, nil
}

// registry serves archives to those who pull, by the OCI distribution specification 1.1: the images of one host name,
// whichever host it is asked as.
type registry struct {
	host string
	archive
}

func (g registry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, ok := strings.CutPrefix(r.URL.Path, "/v2/")
	if ok && path == "" {
		return
	}
	kind := "application/octet-stream"
	name, digest, found := strings.Cut(path, "/blobs/")
	if !found {
		kind = "application/vnd.oci.image.manifest.v1+json"
		if name, digest, found = strings.Cut(path, "/manifests/"); found && !strings.HasPrefix(digest, "sha256:") {
			digest = g.images[g.host+"/"+name+":"+digest]
		}
	}
	b, known := g.blobs[digest]
	if !ok || !found || !known {
		http.Error(w, `{"errors":[{"code":"NAME_UNKNOWN"}]}`, http.StatusNotFound)
		return
	}
	f, err := os.Open(b.path)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer f.Close()
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Docker-Content-Digest", digest)
	http.ServeContent(w, r, "", time.Time{}, io.NewSectionReader(f, b.from, b.len))
}

// lendRegistry serves the images of upstream's registry on the fleet's switch and makes every host pull them from there,
// as an operator does with a mirror: some tests insist on pulling. What it returns ends that.
func lendRegistry(ctx context.Context, c testbed.Cluster, all archive) (takeBack func() error, err error) {
	const host = "registry.k8s.io"
	l, err := c.Listen()
	if err != nil {
		return nil, fmt.Errorf("open a port for the registry: %w", err)
	}
	server := http.Server{Handler: registry{host, all}, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	each := func(ctx context.Context, script string) error {
		var errs []error
		for i := 1; i <= testbed.Hosts; i++ {
			_, err := c.Sh(ctx, i, script)
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	}
	const dir = "/etc/containerd/certs.d/" + host
	takeBack = func() error {
		return errors.Join(each(context.WithoutCancel(ctx), "rm -rf "+dir), server.Close())
	}
	// containerd 1 takes no brackets, so no address of IPv6, in the head of a table; containerd 2 takes nothing but heads.
	err = each(ctx, fmt.Sprintf(`mkdir -p %s; form='[host."%%s"]\n'; containerd --version | grep -q ' v\?2\.' || form='[host]\n"%%s" = {}\n'
		printf "$form" 'http://%s' >%[1]s/hosts.toml`, dir, l.Addr()))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("name the registry to the hosts: %w", err), takeBack())
	}
	return takeBack, nil
}
