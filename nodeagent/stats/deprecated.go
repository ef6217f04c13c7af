package stats

// Want is the former name of Options.
//
// Deprecated: Use [Options].
type Want = Options
