package supply

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/supply/apt"
	"github.com/tripod-cluster/tripod/supply/oci"
)

// Needs says who needs what: an image by its oci.Name or by a digest alone, a package as NAME_VERSION.
type Needs map[string]string

// Image notes that somebody names an image, as a pod's spec or status does.
func (n Needs) Image(image, who string) {
	if i := strings.Index(image, "sha256:"); i >= 0 {
		n[image[i:]] = who
	} else if name, err := oci.Name(image); err == nil {
		n[name] = who
		if host, path, _ := strings.Cut(name, "/"); strings.Contains(host, ":") { // it may be a peer's
			pushed, _ := oci.Name(oci.Pushed(path))
			n[pushed] = who
		}
	}
}

// Package notes that somebody has a package, or may go back to it.
func (n Needs) Package(name, version, who string) { n[name+"_"+version] = who }

func (n Needs) of(i Item) string {
	if name, version, _ := i.Package(); i.IsPackage() {
		return n[name+"_"+version]
	}
	who := cmp.Or(n[i.Name], n[i.Root.String()])
	for d := range i.Blobs { // the manifest of one platform, or the configuration, which is the image's ID
		who = cmp.Or(who, n[d.String()])
	}
	return who
}

// called are the items that an operator means by a name: an image as pods call it, a package with or without the rest.
func (c *Catalog) called(name string) (found []Item) {
	image, _ := oci.Name(name)
	for _, i := range c.Items {
		if i.Name == strings.TrimSuffix(name, ".deb") || i.Name == image || i.IsPackage() && strings.HasPrefix(i.Name, name+"_") {
			found = append(found, i)
		}
	}
	return found
}

// Idle is what the leader remembers of an item. Hours are counted, not read from a clock that may jump.
type Idle struct {
	Serial int64 `json:"serial"`          // of the item: one that is added again begins anew
	Used   bool  `json:"used,omitempty"`  // it was seen to be needed
	Hours  int   `json:"hours,omitempty"` // for so long it has been of no use
}

// latest are the items that wait for their day: the highest version of each package, and the tags that came last of each
// repository.
func (c *Catalog) latest() map[string]bool {
	line := func(i Item) string {
		if name, _, architecture := i.Package(); i.IsPackage() {
			return name + "_" + architecture
		}
		return oci.Repository(i.Name)
	}
	compare := func(a, b Item) int {
		if a.IsPackage() {
			_, x, _ := a.Package()
			_, y, _ := b.Package()
			return apt.Compare(x, y)
		}
		return cmp.Compare(a.Serial, b.Serial)
	}
	best := map[string]Item{}
	for _, i := range c.Items {
		if b, ok := best[line(i)]; !ok || compare(i, b) > 0 {
			best[line(i)] = i
		}
	}
	out := map[string]bool{}
	for name, i := range c.Items {
		out[name] = compare(i, best[line(i)]) == 0
	}
	return out
}

// anHourOn is what is remembered an hour later, and what has been of no use for more than keep hours then. Of no use is
// what nobody needs, and what is not the latest of its line or, as an image, has had its day.
func anHourOn(c *Catalog, was map[string]Idle, needs Needs, keep int) (is map[string]Idle, gone []string) {
	is, latest := map[string]Idle{}, c.latest()
	for name, i := range c.Items {
		idle := was[name]
		if idle.Serial != i.Serial {
			idle = Idle{Serial: i.Serial}
		}
		switch {
		case needs.of(i) != "":
			idle.Used, idle.Hours = true, 0
		case latest[name] && (i.IsPackage() || !idle.Used):
			continue
		default:
			idle.Hours++
		}
		if idle.Hours > keep {
			gone = append(gone, name)
		} else {
			is[name] = idle
		}
	}
	return is, gone
}

// Collect is the leader's: each hour it takes out what has been of no use for Keep. It returns when ctx ends.
func (k *Keeper) Collect(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Hour):
		}
		if err := k.collect(ctx); err != nil && ctx.Err() == nil {
			k.Log.Warn("the supply is not collected this hour", "err", err)
		}
	}
}

func (k *Keeper) collect(ctx context.Context) error {
	if c, err := k.Catalog(); err != nil || len(c.Items) == 0 || k.Keep == 0 {
		return err
	}
	needs, err := k.Needs(ctx)
	if err != nil {
		return err
	}
	var was, is map[string]Idle
	version, err := k.Records.Get(idleKey, &was)
	if err != nil {
		return err
	}
	var gone []string
	err = k.change(ctx, func(c *Catalog) (map[string]*Item, error) {
		changes := map[string]*Item{}
		is, gone = anHourOn(c, was, needs, int(k.Keep/time.Hour))
		for _, name := range gone {
			changes[name] = nil
		}
		return changes, nil
	})
	if err != nil {
		return err
	}
	for _, name := range gone {
		k.Log.Info("taken out of the supply: nobody has needed it for supplyKeep", "item", name)
	}
	if maps.Equal(was, is) {
		return nil
	}
	return k.Records.Write(ctx, map[string]any{idleKey: is}, version)
}
