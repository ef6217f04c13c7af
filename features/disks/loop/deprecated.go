package loop

import "os"

// Namesakes is the former name of FindByPathSuffix.
//
// Deprecated: Use [FindByPathSuffix].
func Namesakes(f *os.File) (out []*Device, err error) { return FindByPathSuffix(f) }
