// Package repository serves the supply's packages to apt, signed by the cluster.
//
// Each suite is a flat repository under suites/SUITE/, with the packages for that release and those for all releases. A
// suite exists even if the supply has no package for its release. The repository at the root has only the packages for all
// releases.
package repository

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// Server is the HTTP handler of the apt repository. The caller must strip the URL prefix.
type Server struct {
	Keeper *supply.Replicator
	Key    func() (apt.Key, error)
	// Applications includes application packages, which may contain Secrets. Set it only for requests of peers.
	Applications bool
}

func (s Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		http.Error(w, "the repository is read-only: add packages with `controld supply add`", http.StatusMethodNotAllowed)
		return
	}
	if err := s.serve(w, r, strings.TrimPrefix(r.URL.Path, "./")); err != nil {
		http.Error(w, err.Error(), supply.Code(err))
	}
}

func (s Server) serve(w http.ResponseWriter, r *http.Request, name string) error {
	c, err := s.Keeper.Fresh(r.Context())
	if err != nil {
		return err
	}
	suite := supply.AllSuites
	if rest, ok := strings.CutPrefix(name, "suites/"); ok {
		suite, name, _ = strings.Cut(rest, "/")
		name = strings.TrimPrefix(name, "./")
	}
	hex, _, _ := strings.Cut(strings.TrimPrefix(name, "pool/"), "/")
	var text []byte
	switch d := digest.NewDigestFromEncoded(digest.SHA256, hex); {
	case name == "Packages":
		text = s.packagesIndex(c, suite)
	case name == "InRelease":
		if text, err = s.signedInRelease(s.packagesIndex(c, suite)); err != nil {
			return err
		}
	case s.isPackage(c, suite, d):
		b, err := s.Keeper.Open(r.Context(), d)
		if err == nil {
			supply.Serve(w, r, b)
		}
		return err
	default:
		http.NotFound(w, r)
		return nil
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Content-Length", fmt.Sprint(len(text)))
	_, _ = w.Write(text) // fails only if the client has disconnected
	return nil
}

// servesItem reports whether the repository lists and serves an item.
func (s Server) servesItem(i supply.Item) bool {
	return i.IsPackage() && (s.Applications || !i.IsApplication())
}

func (s Server) isPackage(c *supply.Catalog, suite string, d digest.Digest) bool {
	for _, i := range c.Items {
		if i.Root == d && s.servesItem(i) && i.IsOfferedTo(suite) {
			return true
		}
	}
	return false
}

// packagesIndex returns the Packages index, which is identical on every peer.
func (s Server) packagesIndex(c *supply.Catalog, suite string) (index []byte) {
	for _, i := range c.PackagesFor(suite) {
		if s.servesItem(i) {
			pkg, _, _ := i.Package()
			index = append(index, apt.Entry(i.Control, apt.File{Path: "pool/" + i.Root.Encoded() + "/" + pkg + ".deb", Size: i.Size(), SHA256: i.Root.Encoded()})...)
		}
	}
	return index
}

// signedInRelease returns the signed InRelease file. Its date is constant, because apt discards a file that is older than its
// cached copy or newer than the host's clock. The authenticated connection guarantees freshness instead.
// It does not name the suite, because apt would ask for confirmation when that changes after a release upgrade.
func (s Server) signedInRelease(index []byte) ([]byte, error) {
	key, err := s.Key()
	if err != nil {
		return nil, err
	}
	return key.Sign(apt.Release("Tripod supply", apt.Epoch, apt.File{Path: "Packages", Size: int64(len(index)), SHA256: digest.FromBytes(index).Encoded()}))
}
