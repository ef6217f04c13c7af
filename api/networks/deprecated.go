package networks

import "net/netip"

// Apart is the former name of CheckOverlap.
//
// Deprecated: Use [Networks.CheckOverlap].
func (n Networks) Apart(what string, used netip.Prefix) error { return n.CheckOverlap(what, used) }

// Gain is the former name of AddFamily.
//
// Deprecated: Use [Networks.AddFamily].
func (n Networks) Gain(f Family, requested Networks) (Networks, error) {
	return n.AddFamily(f, requested)
}

// Gained is the former name of Secondary.
//
// Deprecated: Use [Networks.Secondary].
func (n Networks) Gained() Networks { return n.Secondary() }

// Whole is the former name of CheckComplete.
//
// Deprecated: Use [Networks.CheckComplete].
func (n Networks) Whole() error { return n.CheckComplete() }
