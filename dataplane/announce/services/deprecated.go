package services

// Keeper is the former name of L2Announcer.
//
// Deprecated: Use [L2Announcer].
type Keeper = L2Announcer
