package disks

// Busy is the former name of NameLocks.
//
// Deprecated: Use [NameLocks].
type Busy = NameLocks

// Listed is the former name of VolumeInfo.
//
// Deprecated: Use [VolumeInfo].
type Listed = VolumeInfo

// Wish is the former name of VolumeSpec.
//
// Deprecated: Use [VolumeSpec].
type Wish = VolumeSpec

// Lost is the former name of MissingVolumeMessage.
//
// Deprecated: Use [MissingVolumeMessage].
func Lost(handle, node, where string) string { return MissingVolumeMessage(handle, node, where) }
