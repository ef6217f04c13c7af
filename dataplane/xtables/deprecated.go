// Package xtables is the former name of package netrules. Its names are aliases of the ones there.
//
// Deprecated: Use package netrules.
package xtables

import "github.com/tripod-cluster/tripod/dataplane/netrules"

// The types of package netrules that this package had.
//
// Deprecated: Use the types of the same names in package netrules.
type (
	Action      = netrules.Action
	Base        = netrules.Base
	CTState     = netrules.CTState
	Chain       = netrules.Chain
	Entry       = netrules.Entry
	Family      = netrules.Family
	MarkMatch   = netrules.MarkMatch
	OwnerErrors = netrules.OwnerErrors
	Plan        = netrules.Plan
	Recent      = netrules.Recent
	Rule        = netrules.Rule
	SetMatch    = netrules.SetMatch
	Verb        = netrules.Verb
	Writer      = netrules.Writer
)

// Connection tracking states.
//
// Deprecated: Use the constants of the same names in package netrules.
const (
	Invalid     = netrules.Invalid
	Established = netrules.Established
	Related     = netrules.Related
	New         = netrules.New
)

// Protocol families.
//
// Deprecated: Use the constants of the same names in package netrules.
const (
	IPv4 = netrules.IPv4
	IPv6 = netrules.IPv6
)

// The verbs of a rule.
//
// Deprecated: Use the constants of the same names in package netrules.
const (
	Jump       = netrules.Jump
	Accept     = netrules.Accept
	Drop       = netrules.Drop
	Return     = netrules.Return
	DNAT       = netrules.DNAT
	Masquerade = netrules.Masquerade
	OrMark     = netrules.OrMark
	XorMark    = netrules.XorMark
	Reject     = netrules.Reject
)

// Open makes a Writer for the network namespace of the calling thread. Nothing is written before Sync.
//
// Deprecated: Use [netrules.Open].
func Open(f Family, base Base) (*Writer, error) { return netrules.Open(f, base) }
