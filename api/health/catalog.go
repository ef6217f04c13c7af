package health

import (
	"cmp"
	"maps"
	"slices"
)

// Code identifies a kind of warning. It consists of lower-case words joined by hyphens, and is stable across releases.
type Code string

// Severity says how soon an operator should act.
type Severity string

const (
	// SeverityCritical means that something does not work, or that one more failure causes an outage.
	SeverityCritical Severity = "critical"
	// SeverityWarning means that an operator should act within a day.
	SeverityWarning Severity = "warning"
	// SeverityInfo is advice. It changes no exit code and has no alert.
	SeverityInfo Severity = "info"
)

// Rank is lowest for the most urgent severity. An unknown severity ranks as SeverityWarning.
func (s Severity) Rank() int {
	switch s {
	case SeverityCritical:
		return 0
	case SeverityInfo:
		return 2
	}
	return 1
}

// Definition describes a kind of warning.
type Definition struct {
	Code     Code
	Severity Severity
	// Title is a short sentence without a final period.
	Title string
	// NextStep says what to do, in whole sentences with commands between backquotes.
	NextStep string
	// Page optionally names the page of the manual that has the details, such as "recover/backup.md#restore".
	Page string
	// OnDemand is set if only a command makes the check, so that no alert can be based on it.
	OnDemand bool
	// Tenant is set if the problem lies within one namespace. It is reported and notified, but the site counts as healthy.
	// Its message has only names and numbers, and quotes no program.
	Tenant bool
	// Alert names the alert rule on another metric that covers this warning. If it is empty, a rule is generated.
	Alert string
	// Relay says when the peers add this warning of a node to their own status.
	Relay Relay
}

// Relay says when the peers repeat a warning of noded.
type Relay int

const (
	// RelayNever is for advice, and for the problems that the peers learn in another way, such as from the Node.
	RelayNever Relay = iota
	// RelayIfLasting is for problems that also occur briefly, during a start or a change.
	RelayIfLasting
	// RelayAtOnce is for faults of the hardware.
	RelayAtOnce
)

var catalog = map[Code]Definition{}

// define adds a warning to the catalog.
func define(d Definition) Code {
	if _, taken := catalog[d.Code]; taken {
		panic("the warning code " + d.Code + " is defined twice")
	}
	catalog[d.Code] = d
	return d.Code
}

// Catalog returns all definitions, sorted by code.
func Catalog() []Definition {
	return slices.SortedFunc(maps.Values(catalog), func(a, b Definition) int { return cmp.Compare(a.Code, b.Code) })
}

// Lookup returns the definition of a code. A host with a later release may report codes that have none here.
func Lookup(code Code) (Definition, bool) {
	definition, found := catalog[code]
	return definition, found
}
