package authorities

// Keeper is the former name of CARotator.
//
// Deprecated: Use [CARotator].
type Keeper = CARotator

// Seen is the former name of Observation.
//
// Deprecated: Use [Observation].
type Seen = Observation
