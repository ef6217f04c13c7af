// Package pacedwriter syncs a large file at regular intervals while it is written, so that it does not stall the Raft log on
// the same disk.
//
// The kernel buffers writes until a sync and then flushes them all. A sync of the log can wait behind that flush for
// seconds, which costs the leader its leadership. With regular syncs, at most Step bytes are buffered.
package pacedwriter

import "io"

// Step is the maximum number of bytes written between two syncs.
const Step = 8 << 20

// Writer returns a writer that writes to w and calls sync after every Step bytes. The caller does the final sync.
func Writer(w io.Writer, sync func() error) io.Writer { return &writer{w: w, sync: sync} }

type writer struct {
	w             io.Writer
	sync          func() error
	unsyncedBytes int
}

func (s *writer) Write(p []byte) (written int, err error) {
	for len(p) > 0 && err == nil {
		var n int
		n, err = s.w.Write(p[:min(len(p), Step-s.unsyncedBytes)])
		p, written, s.unsyncedBytes = p[n:], written+n, s.unsyncedBytes+n
		if err == nil && s.unsyncedBytes == Step {
			s.unsyncedBytes, err = 0, s.sync()
		}
	}
	return written, err
}
