package supply

import (
	"fmt"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/supply/apt"
	"github.com/tripod-cluster/tripod/supply/oci"
)

// Keys of the store.
const (
	// Dir has all of them.
	Dir        = "/tripod/supply/"
	itemsDir   = Dir + "items/"  // an Item, by its name
	changedKey = Dir + "changed" // written with every change of items
	idleKey    = Dir + "idle"    // an Idle for each item that has one
	// idleClusterKey holds the ID of the cluster that wrote idleKey. A restore makes a new ID.
	idleClusterKey = Dir + "idle-cluster"
)

// Item is a package or an image.
type Item struct {
	// Name is NAME_VERSION_ARCHITECTURE of a package, and an oci.Name of an image.
	Name string `json:"name"`
	// Root is the package's file, or the image's manifest.
	Root digest.Digest `json:"root"`
	// Blobs are all that it consists of, with their sizes.
	Blobs map[digest.Digest]int64 `json:"blobs"`
	// Control is what a package says of itself. An image has none.
	Control apt.Paragraph `json:"control,omitempty"`
	// Serial orders items by when they were added.
	Serial int64 `json:"serial,omitempty"`
	// Subject is the manifest that a referrer, such as a signature or an SBOM, is attached to.
	Subject digest.Digest `json:"subject,omitempty"`
	// Kept reports that an operator has pinned the item, so that it is neither collected nor removed.
	Kept bool `json:"kept,omitempty"`
}

// applicationField is the control field that tripod-pack writes into every application package.
const applicationField = "Tripod-Application"

// IsApplication reports whether the item is an application package. Such a package may contain Secrets.
func (i Item) IsApplication() bool { return i.Control.Get(applicationField) != "" }

// IsPackage tells it from an image.
func (i Item) IsPackage() bool { return i.Control != "" }

// Size is that of all its blobs.
func (i Item) Size() int64 { return sum(i.Blobs) }

func sum(blobs map[digest.Digest]int64) (n int64) {
	for _, size := range blobs {
		n += size
	}
	return n
}

// Package are the parts of a package's name.
func (i Item) Package() (name, version, architecture string) {
	name, rest, _ := strings.Cut(i.Name, "_")
	version, architecture, _ = strings.Cut(rest, "_")
	return name, version, architecture
}

// byDigest is the name of an image that is its own, whatever becomes of its tag.
func (i Item) byDigest() string { return oci.Repository(i.Name) + "@" + i.Root.String() }

func (i Item) validate() error {
	name, err := oci.Name(i.Name)
	if i.IsPackage() {
		name, err = i.Control.ID()
	}
	if err != nil {
		return err
	}
	for d := range i.Blobs {
		if err := oci.Valid(d); err != nil {
			return err
		}
	}
	if i.IsPackage() && (oci.Valid(i.Root) != nil || i.Root.Algorithm() != digest.SHA256) {
		return fmt.Errorf("package %s is not identified by a SHA-256 digest", i.Name)
	}
	if _, ok := i.Blobs[i.Root]; !ok || name != i.Name || strings.Contains(name, "@") && name != i.byDigest() {
		return fmt.Errorf("%s is not what its name says", i.Name)
	}
	return nil
}

// Catalog is the items at one time. It is never changed.
type Catalog struct {
	Items map[string]Item
	Blobs map[digest.Digest]int64
	// Packages and Images count them.
	Packages, Images int

	revision   int64
	manifests  map[string]bool // REPOSITORY@DIGEST, for each part of an image
	imageBlobs map[digest.Digest]bool
}

func newCatalog(items map[string]Item, revision int64) *Catalog {
	c := &Catalog{Items: items, Blobs: map[digest.Digest]int64{}, revision: revision, manifests: map[string]bool{}, imageBlobs: map[digest.Digest]bool{}}
	for _, i := range items {
		repository := ""
		if i.IsPackage() {
			c.Packages++
		} else {
			c.Images++
			repository = oci.Repository(i.Name)
		}
		for d, size := range i.Blobs {
			if c.Blobs[d] = size; repository != "" {
				c.manifests[repository+"@"+d.String()] = true
				c.imageBlobs[d] = true
			}
		}
	}
	return c
}

// IsImageBlob reports whether a blob is part of an image, as opposed to a package.
func (c *Catalog) IsImageBlob(d digest.Digest) bool { return c.imageBlobs[d] }

// Resolve is the manifest that an oci.Name stands for: by its digest that of one platform, too.
func (c *Catalog) Resolve(name string) (digest.Digest, bool) {
	if _, d, ok := strings.Cut(name, "@"); ok {
		return digest.Digest(d), c.manifests[name]
	}
	i, ok := c.Items[name]
	return i.Root, ok && !i.IsPackage()
}

// Newest is the highest version of a package.
func (c *Catalog) Newest(pkg string) (newest string) {
	for _, i := range c.Items {
		if name, version, _ := i.Package(); i.IsPackage() && name == pkg && (newest == "" || apt.Compare(version, newest) > 0) {
			newest = version
		}
	}
	return newest
}

// with is what must be written for the catalog to have items, by name.
func (c *Catalog) with(items []Item) (map[string]Item, error) {
	changes := map[string]Item{}
	lookup := func(name string) (Item, bool) {
		i, ok := changes[name]
		if !ok {
			i, ok = c.Items[name]
		}
		return i, ok
	}
	for _, i := range items {
		if err := i.validate(); err != nil {
			return nil, err
		}
		old, known := lookup(i.Name)
		i.Kept = old.Kept // a pin follows its name
		switch {
		case known && old.Root != i.Root && i.IsPackage():
			return nil, fmt.Errorf("the supply has %s with other bytes, and apt would not tell them apart: give this one another version, or `controld supply remove %[1]s`", i.Name)
		case known && old.Root != i.Root: // pods may run by the digest that the tag had
			old.Subject, old.Name = old.subject(), old.byDigest()
			untagged, _ := lookup(old.Name)
			old.Kept = untagged.Kept
			changes[old.Name] = old
		case known: // of an index, more platforms may come later
			all := map[digest.Digest]int64{}
			for _, blobs := range []map[digest.Digest]int64{old.Blobs, i.Blobs} {
				for d, size := range blobs {
					all[d] = size
				}
			}
			i.Blobs = all
		}
		i.Serial = c.revision + 1
		changes[i.Name] = i
	}
	return changes, nil
}
