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
	Items []ItemStatus  `json:"items"`
	Peers []ShelfStatus `json:"peers"`
}

// ItemStatus is one package or image.
type ItemStatus struct {
	Name string `json:"name"`
	Kind string `json:"kind"` // package, image
	Size int64  `json:"size"`
	// NeededBy is one of those who need it.
	NeededBy string `json:"neededBy,omitempty"`
	// Kept reports that an operator has pinned it.
	Kept bool `json:"kept,omitempty"`
	// HoursLeft is when it is collected, unless somebody needs it before; 0: it is not.
	HoursLeft int `json:"hoursLeft,omitempty"`
}

// ShelfStatus is what one peer has.
type ShelfStatus struct {
	Name string `json:"name"`
	Used int64  `json:"used"`
	Room int64  `json:"room"`
	// Lacks are the items of which it has not all.
	Lacks []string `json:"lacks,omitempty"`
	// Error says why nothing of this is known.
	Error string `json:"error,omitempty"`
}

// Problem says what an operator should look at; nil: nothing.
func (s ShelfStatus) Problem() error {
	switch {
	case len(s.Lacks) == 0:
		return nil
	case s.Room < 1<<30:
		return fmt.Errorf("peer %s lacks %d items of the supply, such as %s, and has room for %d MiB: make room there, or `controld supply remove` something", s.Name, len(s.Lacks), s.Lacks[0], s.Room>>20)
	}
	return fmt.Errorf("peer %s lacks %d items of the supply, such as %s: it fetches them from the others; if none has them, as after a restore, `controld supply add` them again", s.Name, len(s.Lacks), s.Lacks[0])
}

// Own is how this peer's shelf is.
func (k *Keeper) Own() ShelfStatus {
	s := ShelfStatus{Name: k.Name}
	if !k.caughtUp.Load() && k.catchUp(context.Background(), 250*time.Millisecond) != nil {
		s.Error = errNotLoaded.Error() // an empty catalog would say that nothing is missing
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
	return s
}

// Spares says why the supply cannot do without a peer: it has an item that none of the others has yet. One that does not
// answer is of no use to it.
func (k *Keeper) Spares(ctx context.Context, peer string) error {
	if c, err := k.Fresh(ctx); err != nil || len(c.Items) == 0 {
		return err
	}
	s, err := k.Status(ctx)
	for _, i := range s.Items {
		holders := slices.DeleteFunc(slices.Clone(s.Peers), func(p ShelfStatus) bool { return p.Error != "" || slices.Contains(p.Lacks, i.Name) })
		if len(holders) == 1 && holders[0].Name == peer {
			return fmt.Errorf("of the peers that answer, only %s has %s: wait until `controld supply` shows that another one lacks nothing", peer, i.Name)
		}
	}
	return err
}

// Status asks all peers.
func (k *Keeper) Status(ctx context.Context) (Status, error) {
	c, err := k.Fresh(ctx)
	if err != nil {
		return Status{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	peers, _ := k.Others()
	s := Status{Items: []ItemStatus{}, Peers: make([]ShelfStatus, len(peers))}
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() {
			var err error
			if s.Peers[i], err = p.Shelf(ctx); err != nil {
				s.Peers[i] = ShelfStatus{Name: p.Name, Error: err.Error()}
			}
		})
	}
	needs, _ := k.Needs(ctx) // the list is of use without
	needed := c.neededBy(newGraph(c.Items), needs)
	idle, _, _, err := k.idleCounters()
	for _, name := range slices.Sorted(maps.Keys(c.Items)) {
		i := c.Items[name]
		of := ItemStatus{Name: name, Kind: "image", Size: i.Size(), NeededBy: needed[name], Kept: i.Kept}
		if i.IsPackage() {
			of.Kind = "package"
		}
		if was := idle[name]; was.Hours > 0 && was.Serial == i.Serial && of.NeededBy == "" && k.Keep > 0 {
			of.HoursLeft = max(1, int(k.Keep/time.Hour)-was.Hours)
		}
		s.Items = append(s.Items, of)
	}
	wg.Wait()
	s.Peers = append(s.Peers, k.Own())
	slices.SortFunc(s.Peers, func(a, b ShelfStatus) int { return strings.Compare(a.Name, b.Name) })
	return s, err
}
