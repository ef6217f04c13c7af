package supply

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// Keys in the replicated store.
const (
	// Dir is the prefix of all supply keys.
	Dir               = "/tripod/supply/"
	itemsDir          = Dir + "items/"  // one Item per name
	catalogChangedKey = Dir + "changed" // rewritten whenever an item changes
	idleCountersKey   = Dir + "idle"    // a map from item name to Idle counter
	// suiteItemsDir holds the packages for one release. They are not in itemsDir, because each release can have
	// its own package of a name.
	suiteItemsDir = Dir + "suite-items/"
	// idleCountersClusterIDKey holds the ID of the cluster that wrote idleCountersKey. A restore makes a new ID.
	idleCountersClusterIDKey = Dir + "idle-cluster"
)

// Item is a package or an image.
type Item struct {
	// Name is NAME_VERSION_ARCHITECTURE for a package, and the normalized reference (oci.Name) for an image.
	Name string `json:"name"`
	// Root is the digest of the package file or of the image's top-level manifest.
	Root digest.Digest `json:"root"`
	// Blobs maps the digest of each of the item's blobs to its size in bytes.
	Blobs map[digest.Digest]int64 `json:"blobs"`
	// Control holds a package's Debian control fields. It is empty for an image.
	Control apt.Paragraph `json:"control,omitempty"`
	// Serial orders items by when they were added.
	Serial int64 `json:"serial,omitempty"`
	// Subject is the manifest that a referrer, such as a signature or an SBOM, is attached to.
	Subject digest.Digest `json:"subject,omitempty"`
	// Kept reports that an operator has pinned the item, so that it is neither collected nor removed.
	Kept bool `json:"kept,omitempty"`
	// RestoredRoot is the content that a tag had in the snapshot that the cluster was restored from, if nodes may have pulled
	// other content. It is kept until the tag moves away from that content.
	RestoredRoot digest.Digest `json:"restoredRoot,omitempty"`
	// Suite is the release that a package is for, as ID-CODENAME, or AllSuites. Earlier versions did not set it: see
	// EffectiveSuite.
	Suite string `json:"suite,omitempty"`
	// Source decides whether a push may replace the item.
	Source Source `json:"source,omitempty"`
	Provenance
}

// applicationControlField is the control field that tripod-pack writes into every application package.
const applicationControlField = "Tripod-Application"

// IsApplication reports whether the item is an application package. Such a package may contain Secrets.
func (i Item) IsApplication() bool { return i.Control.Get(applicationControlField) != "" }

// IsPackage reports whether the item is a Debian package rather than an image.
func (i Item) IsPackage() bool { return i.Control != "" }

// Size returns the total size of the item's blobs in bytes.
func (i Item) Size() int64 { return totalSize(i.Blobs) }

func totalSize(blobs map[digest.Digest]int64) (n int64) {
	for _, size := range blobs {
		n += size
	}
	return n
}

// Package splits the Name of a package item into its components.
func (i Item) Package() (name, version, architecture string) {
	name, rest, _ := strings.Cut(i.Name, "_")
	version, architecture, _ = strings.Cut(rest, "_")
	return name, version, architecture
}

// digestReference returns the image's REPOSITORY@DIGEST reference, which stays valid when its tag moves.
func (i Item) digestReference() string { return oci.Repository(i.Name) + "@" + i.Root.String() }

func (i Item) validate() error {
	name, err := oci.Name(i.Name)
	if i.IsPackage() {
		name, err = i.Control.ID()
	} else if i.Suite != "" {
		return fmt.Errorf("image %s cannot have a suite", i.Name)
	}
	if err == nil && i.Suite != "" {
		err = ValidateSuite(i.Suite)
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
	if _, ok := i.Blobs[i.Root]; !ok || name != i.Name || strings.Contains(name, "@") && name != i.digestReference() {
		return fmt.Errorf("item %s does not match its name", i.Name)
	}
	return nil
}

// Catalog is an immutable snapshot of the supply's items.
type Catalog struct {
	// Items is keyed by name, or by NAME/SUITE for a package that was added for one release.
	Items map[string]Item
	Blobs map[digest.Digest]int64
	// Packages and Images are the number of items of each kind.
	Packages, Images int

	revision         int64
	digestReferences map[string]bool // REPOSITORY@DIGEST for every image blob
	imageBlobs       map[digest.Digest]bool
	packagesByName   map[string][]Item // each list is sorted by key
	suites           map[string]bool
}

func newCatalog(items map[string]Item, revision int64) *Catalog {
	c := &Catalog{Items: items, Blobs: map[digest.Digest]int64{}, revision: revision, digestReferences: map[string]bool{}, imageBlobs: map[digest.Digest]bool{},
		packagesByName: map[string][]Item{}, suites: map[string]bool{}}
	for _, key := range slices.Sorted(maps.Keys(items)) {
		i, repository := items[key], ""
		if i.IsPackage() {
			c.Packages++
			c.packagesByName[i.Name] = append(c.packagesByName[i.Name], i)
			if suite := i.EffectiveSuite(); suite != AllSuites {
				c.suites[suite] = true
			}
		} else {
			c.Images++
			repository = oci.Repository(i.Name)
		}
		for d, size := range i.Blobs {
			if c.Blobs[d] = size; repository != "" {
				c.digestReferences[repository+"@"+d.String()] = true
				c.imageBlobs[d] = true
			}
		}
	}
	return c
}

// IsImageBlob reports whether a blob is part of an image, as opposed to a package.
func (c *Catalog) IsImageBlob(d digest.Digest) bool { return c.imageBlobs[d] }

// Resolve returns the manifest digest for a normalized image reference. A digest reference may also select a platform
// manifest within an index. For localhost/NAME, the later of an added and a pushed image counts.
func (c *Catalog) Resolve(name string) (digest.Digest, bool) {
	name = c.storedName(name)
	if _, d, ok := strings.Cut(name, "@"); ok {
		return digest.Digest(d), c.digestReferences[name]
	}
	i, ok := c.Items[name]
	return i.Root, ok && !i.IsPackage()
}

// IsRestored reports whether a normalized image reference is a tag that has the content which a restore gave it. A node
// replaces other content of such a tag, also for the pull policy IfNotPresent.
func (c *Catalog) IsRestored(name string) bool {
	i, ok := c.Items[c.storedName(name)]
	return ok && i.Root == i.RestoredRoot && oci.Tag(name) != ""
}

// storedName returns the name of the item that an image reference stands for.
func (c *Catalog) storedName(name string) string {
	if pushed, ok := pushedLocalhostName(name); ok && (c.digestReferences[pushed] || c.Items[pushed].Serial > c.Items[name].Serial) {
		return pushed
	}
	return name
}

// pushedLocalhostName returns the name under which a push stores localhost/NAME, as podman and buildah call their images.
func pushedLocalhostName(name string) (string, bool) {
	return oci.Pushed(name), strings.HasPrefix(name, "localhost/")
}

// localhostName is the inverse of pushedLocalhostName. It returns "" for other names.
func localhostName(pushed string) string {
	if name, isLocal := strings.CutPrefix(pushed, oci.Local+"/"); isLocal && strings.HasPrefix(name, "localhost/") {
		return name
	}
	return ""
}

// Newest returns the highest version of a package, or "" if the catalog has none.
func (c *Catalog) Newest(pkg string) (newest string) {
	for _, i := range c.Items {
		if name, version, _ := i.Package(); i.IsPackage() && name == pkg && (newest == "" || apt.Compare(version, newest) > 0) {
			newest = version
		}
	}
	return newest
}

// planAdd returns the records, by key, that must be written to add items to the catalog.
func (c *Catalog) planAdd(items []Item) (map[string]Item, error) {
	changes := map[string]Item{}
	lookup := func(name string) (Item, bool) {
		i, ok := changes[name]
		if !ok {
			i, ok = c.Items[name]
		}
		return i, ok
	}
	addedPackages := map[string][]Item{} // by name
	for _, i := range items {
		err := i.validate()
		if err == nil && i.IsPackage() {
			i, err = placePackage(i, slices.Concat(c.packagesByName[i.Name], addedPackages[i.Name]))
			addedPackages[i.Name] = append(addedPackages[i.Name], i)
		}
		if err != nil {
			return nil, err
		}
		if err := c.CheckPush(i); err != nil {
			return nil, err
		}
		old, known := lookup(i.key())
		i.Kept = old.Kept // a pin follows its name
		i.RestoredRoot = old.RestoredRoot
		if old.Root == old.RestoredRoot && i.Root != old.Root {
			i.RestoredRoot = ""
		}
		switch {
		case known && old.Root != i.Root: // the tag moves, but pods may still use its previous digest
			old.Subject, old.Name = old.subjectDigest(), old.digestReference()
			untagged, _ := lookup(old.Name)
			old.Kept = untagged.Kept
			changes[old.Name] = old
		case known: // more platforms of an index may be added later
			all := map[digest.Digest]int64{}
			for _, blobs := range []map[digest.Digest]int64{old.Blobs, i.Blobs} {
				for d, size := range blobs {
					all[d] = size
				}
			}
			i.Blobs = all
			if i.Source == Pushed { // A push of the same content must not prepare its replacement.
				i.Source = old.Source
			}
			if i.Control == old.Control && !i.Signer.Scope.Includes(old.Signer.Scope) { // the earlier signature still covers the content
				i.Provenance = old.Provenance
			}
		}
		i.Serial = c.revision + 1
		changes[i.key()] = i
	}
	return changes, nil
}
