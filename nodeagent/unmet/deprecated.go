package unmet

import v1 "k8s.io/api/core/v1"

// Labelled is the former name of HasSELinuxOptions.
//
// Deprecated: Use [HasSELinuxOptions].
func Labelled(pod *v1.Pod) bool { return HasSELinuxOptions(pod) }

// Told is the former name of IgnoredSettings.
//
// Deprecated: Use [IgnoredSettings].
func Told(pod *v1.Pod) []string { return IgnoredSettings(pod) }
