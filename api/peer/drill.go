package peer

import "errors"

// ErrDrill rejects a request that is not allowed during a restore drill.
var ErrDrill = errors.New("this host is running a test restore (--alone), which allows no joins, upgrades or network changes")
