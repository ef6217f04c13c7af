package supply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Status is what `controld supply -o json` prints.
type Status struct {
	Items []ItemStatus      `json:"items"`
	Peers []BlobStoreStatus `json:"peers"`
	// UsersError is set if the users of the items could not be listed, so that NeededBy may be missing.
	UsersError string `json:"usersError,omitempty"`
}

// ItemStatus is the status of one package or image.
type ItemStatus struct {
	Name string `json:"name"`
	Kind string `json:"kind"` // package, image
	Size int64  `json:"size"`
	// NeededBy names one user of the item, such as a pod or host.
	NeededBy string `json:"neededBy,omitempty"`
	// Kept reports that an operator has pinned it.
	Kept bool `json:"kept,omitempty"`
	// HoursLeft is the time until the item becomes Collectable if it stays unused. It is zero if the item is not idle, or
	// is Collectable already.
	HoursLeft int `json:"hoursLeft,omitempty"`
	// Collectable reports that garbage collection removes the item when it needs the space, unless a stored object names it.
	Collectable bool `json:"collectable,omitempty"`
	// Suite is the release whose hosts are offered a package, or AllSuites. It is empty for an image.
	Suite string `json:"suite,omitempty"`
	Provenance
	// SignerRevoked reports that the key that signed the item is revoked.
	SignerRevoked bool `json:"signerRevoked,omitempty"`
}

// BlobStoreStatus is the status of one peer's blob store. Used and Room are the used and available bytes.
type BlobStoreStatus struct {
	Name string `json:"name"`
	Used int64  `json:"used"`
	Room int64  `json:"room"`
	// DiskSize and DiskFree are the bytes of the file system that holds the store. A peer of 0.2.0 reports neither.
	DiskSize int64 `json:"diskSize,omitempty"`
	DiskFree int64 `json:"diskFree,omitempty"`
	// Lacks lists the items for which the peer is missing blobs.
	Lacks []string `json:"lacks,omitempty"`
	// Error explains why the status is unavailable.
	Error string `json:"error,omitempty"`
	// SupportsSuites and RecordsSigners are always true. 0.2.0 reads them.
	SupportsSuites bool `json:"supportsSuites,omitempty"`
	RecordsSigners bool `json:"recordsSigners,omitempty"`
	// Release is PRETTY_NAME from the peer's os-release, if it is known.
	Release string `json:"release,omitempty"`
	// SigningKeys is not set by LocalStatus, because the key files are too slow to parse for every metrics request.
	SigningKeys KeyFingerprints `json:"signingKeys,omitzero"`
}

// Problem returns a warning for the operator if the peer is missing items, and nil otherwise.
func (s BlobStoreStatus) Problem() error {
	switch {
	case len(s.Lacks) == 0:
		return nil
	case s.Room < 1<<30:
		return fmt.Errorf("peer %s lacks %d items of the supply, such as %s, and has only %d MiB available: free up space there, or remove items with `controld supply remove`", s.Name, len(s.Lacks), s.Lacks[0], s.Room>>20)
	}
	return fmt.Errorf("peer %s lacks %d items of the supply, such as %s, and is fetching them from other peers; if no peer has them, for example after a restore, add them again with `controld supply add`", s.Name, len(s.Lacks), s.Lacks[0])
}

// LocalStatus returns the status of this peer's blob store.
func (k *Replicator) LocalStatus() BlobStoreStatus {
	s := BlobStoreStatus{Name: k.Name, SupportsSuites: true, RecordsSigners: true}
	if k.Release != nil {
		s.Release = k.Release()
	}
	if !k.caughtUp.Load() && k.catchUp(context.Background(), 250*time.Millisecond) != nil {
		s.Error = errNotCaughtUp.Error() // an empty catalog would say that nothing is missing
		return s
	}
	c, err := k.Catalog()
	if err != nil {
		s.Error = err.Error()
		return s
	}
	for _, name := range slices.Sorted(maps.Keys(c.Items)) {
		for d := range c.Items[name].Blobs {
			if _, ok := k.Shelf.Has(d); !ok {
				s.Lacks = append(s.Lacks, name)
				break
			}
		}
	}
	s.Used, s.Room = k.Shelf.Space()
	s.DiskSize, s.DiskFree = k.Shelf.diskSpace()
	return s
}

// CheckPeerRemoval returns an error if peer holds the only reachable copy of an item. Unreachable peers do not count as
// holders.
func (k *Replicator) CheckPeerRemoval(ctx context.Context, peer string) error {
	c, err := k.Fresh(ctx)
	if err != nil || len(c.Items) == 0 {
		return err
	}
	s, err := k.Status(ctx)
	for _, key := range slices.Sorted(maps.Keys(c.Items)) {
		holders := slices.DeleteFunc(slices.Clone(s.Peers), func(p BlobStoreStatus) bool {
			return p.Error != "" || slices.Contains(p.Lacks, key)
		})
		if len(holders) == 1 && holders[0].Name == peer {
			return fmt.Errorf("among the reachable peers, only %s has %s: wait until `controld supply` shows that another peer has all items", peer, key)
		}
	}
	return err
}

// blobStores queries every peer for the status of its blob store. The first is this peer's.
func (k *Replicator) blobStores(ctx context.Context) []BlobStoreStatus {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	peers, _ := k.Others()
	all := make([]BlobStoreStatus, 1+len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() {
			var err error
			if all[1+i], err = p.BlobStoreStatus(ctx); err != nil {
				all[1+i] = BlobStoreStatus{Name: p.Name, Error: err.Error()}
			}
		})
	}
	all[0] = k.localStatusWithKeys()
	wg.Wait()
	return all
}

const statusTimeout = 5 * time.Second

// Status lists all items and the blob stores of all peers.
func (k *Replicator) Status(ctx context.Context) (Status, error) {
	c, err := k.Fresh(ctx)
	if err != nil {
		return Status{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	stores := make(chan []BlobStoreStatus, 1)
	go func() { stores <- k.blobStores(ctx) }()
	s := Status{Items: []ItemStatus{}}
	needs, err := k.Needs(ctx)
	if err != nil { // The list is still useful without NeededBy.
		s.UsersError = err.Error()
	}
	needed := c.usersByNeededItem(newOwnershipGraph(c.Items), needs)
	s.Peers = <-stores
	local := s.Peers[0]
	idle, _, _, err := k.idleCounters()
	for _, name := range slices.Sorted(maps.Keys(c.Items)) {
		i := c.Items[name]
		item := ItemStatus{Name: i.Name, Suite: i.EffectiveSuite(), Kind: "image", Size: i.Size(), NeededBy: needed[name], Kept: i.Kept, Provenance: i.Provenance}
		item.SignerRevoked = slices.Contains(local.SigningKeys.Revoked, i.Signer.Fingerprint)
		if i.IsPackage() {
			item.Kind = "package"
		}
		if counter := idle[name]; counter.Hours > 0 && counter.Serial == i.Serial && item.NeededBy == "" && s.UsersError == "" && k.keep() > 0 {
			if item.Collectable = counter.Hours > int(k.keep()/time.Hour); !item.Collectable {
				item.HoursLeft = max(1, int(k.keep()/time.Hour)-counter.Hours)
			}
		}
		s.Items = append(s.Items, item)
	}
	slices.SortFunc(s.Peers, func(a, b BlobStoreStatus) int { return strings.Compare(a.Name, b.Name) })
	return s, err
}
