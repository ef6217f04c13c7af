package supply

import (
	"fmt"
	"slices"
)

// KeyScope determines which package names a signing key may supply.
type KeyScope string

// Each scope includes the previous one.
const (
	ApplicationScope KeyScope = "application" // images, and packages that are neither Tripod's nor the base system's
	SystemScope      KeyScope = "system"      // adds the packages of the base system
	TripodScope      KeyScope = "tripod"      // adds Tripod's packages
)

// Includes reports whether s allows everything that other does. The empty scope is narrower than all others.
func (s KeyScope) Includes(other KeyScope) bool {
	order := []KeyScope{ApplicationScope, SystemScope, TripodScope}
	return slices.Index(order, s) >= slices.Index(order, other)
}

// Signer describes a trusted signing key.
type Signer struct {
	// Name comes from the key's file name, which the operator controls, and not from its OpenPGP user ID.
	Name        string   `json:"name"`
	Fingerprint string   `json:"fingerprint"`
	Scope       KeyScope `json:"scope"`
}

func (s Signer) String() string { return fmt.Sprintf("%s (%s)", s.Name, s.Fingerprint) }

// Provenance records who signed an item. It is zero if that is unknown, as for an item that an earlier release added.
type Provenance struct {
	// Signer is the key whose signature the peer verified when the item was added.
	Signer Signer `json:"signer,omitzero"`
	// Unsigned reports that the item was accepted without a signature.
	Unsigned bool `json:"unsigned,omitempty"`
}

// HasPackage reports whether the catalog already offers the same file with the same control fields to the same hosts.
func (c *Catalog) HasPackage(i Item) bool {
	return slices.ContainsFunc(c.packagesByName[i.Name], func(other Item) bool {
		return other.Root == i.Root && other.Control == i.Control && other.EffectiveSuite() == i.EffectiveSuite()
	})
}
