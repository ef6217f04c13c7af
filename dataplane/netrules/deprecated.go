package netrules

import "net/netip"

// Frame is the former name of Schema.
//
// Deprecated: Use [Schema].
type Frame = Schema

// Ledger is the former name of IncrementalTable.
//
// Deprecated: Use [IncrementalTable].
type Ledger = IncrementalTable

// Tail is the former name of TailChain.
//
// Deprecated: Use [TailChain].
type Tail = TailChain

// Astray is the former name of MidstreamTCP.
//
// Deprecated: Use [MidstreamTCP].
func Astray(to netip.Addr) Match { return MidstreamTCP(to) }

// OpenLedger is the former name of OpenIncrementalTable.
//
// Deprecated: Use [OpenIncrementalTable].
func OpenLedger(f Family, name string, schema Schema) (*IncrementalTable, error) {
	return OpenIncrementalTable(f, name, schema)
}

// Keep is the former name of Ensure.
//
// Deprecated: Use [TailChain.Ensure].
func (t TailChain) Keep() error { return t.Ensure() }
