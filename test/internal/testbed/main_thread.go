package testbed

import "runtime"

// Fleet.Inside leaves its thread in a namespace of the fleet, and Go ends every such thread except the main one. The
// namespace of the main thread counts as that of the process, so `fleet down` would kill the testbed's owner together
// with the programs on the switch. Locking the main goroutine to the main thread keeps all other goroutines off it.
func init() { runtime.LockOSThread() }
