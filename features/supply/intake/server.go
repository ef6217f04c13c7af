package intake

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const maxErrorsListed = 5

// Server is the daemon's side of `controld supply add`. It verifies signatures with the host's keys and records each
// item's signer. It refuses packages that their signer may not supply.
type Server struct {
	Supply *supply.Replicator
	Root   string // file system root; empty except in tests
}

// Handler returns the supply's API, with every route that adds items replaced by one that verifies them.
func (s Server) Handler() http.Handler {
	return hostapi.NewMux(hostapi.AdminSocket, s.Routes())
}

// Routes returns the routes of Handler.
func (s Server) Routes() []hostapi.Handler {
	routes := s.Supply.Routes()
	for i, route := range routes {
		if route.Path == supply.AddRoute.Path || route.Path == supply.AddToSuitesRoute.Path {
			routes[i].Handler = http.HandlerFunc(s.serveAdd)
		}
	}
	return append(routes, hostapi.HandleRaw(supply.SubmissionRoute, s.serveAdd))
}

// KeyFingerprints returns the keys that the server trusts and those that are revoked. If s.Supply is nil, it
// knows only the revocations of this host.
func (s Server) KeyFingerprints() supply.KeyFingerprints {
	keys := signingkeys.Store{Root: s.Root}
	if s.Supply != nil {
		keys.RevokedInCluster, _ = s.Supply.RevokedKeys() // serveAdd reports the error, and adds nothing.
	}
	return keys.Fingerprints()
}

// currentKeys returns the host's keys with every revocation that the cluster has committed.
func (s Server) currentKeys(ctx context.Context) (signingkeys.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if err := s.Supply.Records.ReadIndex(ctx); err != nil {
		return signingkeys.Store{}, fmt.Errorf("read the revoked signing keys: %w: see `controld status`", err)
	}
	revoked, err := s.Supply.RevokedKeys()
	return signingkeys.Store{Root: s.Root, RevokedInCluster: revoked}, err
}

func (s Server) serveAdd(w http.ResponseWriter, r *http.Request) {
	var request submission
	var target any = &request
	if r.URL.Path != supply.Path+supply.AddVerifiedRoute { // the other routes carry no signatures
		target = &request.Items
	}
	decoder := json.NewDecoder(io.LimitReader(r.Body, supply.SubmissionRoute.MaxRequestBytes))
	if err := decoder.Decode(target); err != nil && !errors.Is(err, io.EOF) {
		http.Error(w, "read the request: "+err.Error(), http.StatusBadRequest)
		return
	}
	keys, err := s.currentKeys(r.Context())
	if err != nil {
		_, _ = io.Copy(io.Discard, r.Body) // as below
		http.Error(w, "nothing was added: "+err.Error(), supply.Code(err))
		return
	}
	err = s.recordSigners(r.Context(), keys, request, io.MultiReader(decoder.Buffered(), r.Body))
	_, _ = io.Copy(io.Discard, r.Body) // a client that is still sending would not see the response
	if err == nil {
		err = s.checkReservedNames(r.Context(), request.Items)
	}
	if err != nil {
		http.Error(w, "nothing was added: "+err.Error(), http.StatusForbidden)
		return
	}
	for i := range request.Items {
		request.Items[i].Source = supply.AddedByRoot
	}
	if err := s.Supply.Add(r.Context(), request.Items...); err != nil {
		http.Error(w, err.Error(), supply.Code(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, "null\n") // fails only if the client has disconnected
}

// recordSigners overwrites the signer of every item. It fails if an item is neither signed nor marked as unsigned.
func (s Server) recordSigners(ctx context.Context, store signingkeys.Store, request submission, inline io.Reader) error {
	keys, keysErr := store.List()
	err := newSignatureVerifier(s.Supply.Shelf, keys, request).verify(ctx, request.Files, inline)
	if err != nil {
		return err
	}
	for _, i := range request.Items {
		if !i.Unsigned && i.Signer == (supply.Signer{}) {
			return errors.Join(fmt.Errorf("%s is not signed by a key that the controld service trusts and can read: add the key with `controld supply keys add`", i.Name), keysErr)
		}
	}
	return nil
}

// checkReservedNames returns an error if a package is outside the scope of its signer.
func (s Server) checkReservedNames(ctx context.Context, items []supply.Item) error {
	catalog, err := s.Supply.Fresh(ctx)
	if err != nil {
		return err
	}
	installed, err := readInstalledPackages(s.Root)
	if err != nil {
		return fmt.Errorf("read this host's list of packages: %w", err)
	}
	reserved := findReservedNames(installed, catalog, items)
	var errs []error
	for _, i := range items {
		if !i.IsPackage() || i.Signer.Scope == supply.TripodScope || catalog.HasPackage(i) || len(errs) == maxErrorsListed {
			continue
		}
		// apt relies on the fields in the index, and dpkg on those in the package.
		own, err := readPackageControl(ctx, s.Supply.Shelf, i.Root)
		if err == nil {
			err = reserved.check(i.Signer, i.Control, own)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", i.Name, err))
		}
	}
	return errors.Join(errs...)
}
