package pool

// Given is the former name of Allocation.
//
// Deprecated: Use [Allocation].
type Given = Allocation

// ReadGiven is the former name of ParseAllocations.
//
// Deprecated: Use [ParseAllocations].
func ReadGiven(s string) []Allocation { return ParseAllocations(s) }

// WriteGiven is the former name of FormatAllocations.
//
// Deprecated: Use [FormatAllocations].
func WriteGiven(all []Allocation) string { return FormatAllocations(all) }
