package cdi

// Gets is the former name of ContainerEdits.
//
// Deprecated: Use [ContainerEdits].
type Gets = ContainerEdits
