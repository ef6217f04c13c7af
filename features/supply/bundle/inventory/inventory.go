// Package inventory defines the file in which a site lists the contents of its supply. `controld supply inventory`
// writes it, and tripod-pack reads it to build update bundles.
//
// The file leaves the site, so it holds only the names, digests and sizes of packages and images.
package inventory

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

const (
	fileKind = "SupplyInventory"
	// formatVersion changes only if an earlier reader would misinterpret the file. Readers ignore unknown fields.
	formatVersion = 1
	exportHint    = "export one with `controld supply inventory FILE` on a peer"
)

// The kinds of an Item.
const (
	Image       = "image"
	Package     = "package"
	Application = "application" // a package with manifests and images
)

// Inventory lists the items of a supply. The zero value lists nothing.
type Inventory struct {
	Kind    string `json:"kind"`
	Version int    `json:"version"`
	Items   []Item `json:"items"`
}

// Item is a package or an image.
type Item struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	Suite string `json:"suite,omitempty"`
	// Blobs maps the digest of each blob to its size in bytes. A package has one blob.
	Blobs map[digest.Digest]int64 `json:"blobs"`
	// Expiring reports that garbage collection will remove the item if it stays unused.
	Expiring bool `json:"expiring,omitempty"`
	// Incomplete reports that the exporting peer lacks some of the blobs.
	Incomplete bool `json:"incomplete,omitempty"`
}

// New returns an empty inventory in the current format.
func New() Inventory { return Inventory{Kind: fileKind, Version: formatVersion, Items: []Item{}} }

var fileLimits = inputlimit.Limits{Bytes: 64 << 20, Depth: 100, Values: 4_000_000, NextStep: "check that this is the right file"}

// Read reads an inventory file, and returns the items that an update may rely on: those that are complete and not
// expiring.
func Read(file string) (Inventory, error) {
	text, err := fileLimits.ReadFile(file)
	if err != nil {
		return Inventory{}, fmt.Errorf("read the inventory: %w: %s", err, exportHint)
	}
	text = textfile.Normalize(text)
	if err := fileLimits.CheckJSON(text); err != nil {
		return Inventory{}, fmt.Errorf("%s is not an inventory, or is damaged: %w: %s", file, err, exportHint)
	}
	var v Inventory
	decoder := json.NewDecoder(bytes.NewReader(text))
	err = decoder.Decode(&v)
	switch {
	case v.Kind == fileKind && v.Version > formatVersion:
		return Inventory{}, fmt.Errorf("the inventory %s has format version %d: use the tripod-pack of the site's Tripod version", file, v.Version)
	case err != nil || v.Kind != fileKind || v.Version != formatVersion:
		return Inventory{}, fmt.Errorf("%s is not an inventory, or is damaged: %s", file, exportHint)
	case decoder.More():
		return Inventory{}, fmt.Errorf("%s has more text after its first inventory: %s", file, exportHint)
	}
	for d := range v.Blobs() {
		if err := oci.Valid(d); err != nil {
			return Inventory{}, fmt.Errorf("the inventory %s is damaged: %w: %s", file, err, exportHint)
		}
	}
	v.Items = slices.DeleteFunc(v.Items, func(i Item) bool { return i.Expiring || i.Incomplete })
	return v, nil
}

// Blobs returns the sizes of all blobs by digest.
func (v Inventory) Blobs() map[digest.Digest]int64 {
	all := map[digest.Digest]int64{}
	for _, i := range v.Items {
		maps.Copy(all, i.Blobs)
	}
	return all
}

// HasImage reports whether a complete image matches a normalized reference, by tag or by digest. As in the supply,
// localhost/NAME also matches a pushed image.
func (v Inventory) HasImage(name string) bool {
	if strings.HasPrefix(name, "localhost/") && v.HasImage(oci.Pushed(name)) {
		return true
	}
	repository, sum, _ := strings.Cut(name, "@")
	return slices.ContainsFunc(v.Items, func(i Item) bool {
		_, hasManifest := i.Blobs[digest.Digest(sum)]
		return i.Kind == Image && !i.Incomplete && (i.Name == name || hasManifest && oci.Repository(i.Name) == repository)
	})
}
