package cgroups

import "time"

// Made is the former name of CreationTime.
//
// Deprecated: Use [Tree.CreationTime].
func (t Tree) Made(group string) time.Time { return t.CreationTime(group) }
