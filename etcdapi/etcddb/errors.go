package etcddb

import "errors"

// ErrEmpty is the error with which verification and restore refuse a snapshot without keys. Read and Scan accept such a file.
var ErrEmpty = errors.New("the snapshot holds no keys, and restoring it would empty the cluster; it was probably taken on a peer that had not caught up: use another one (`controld snapshot list`)")
