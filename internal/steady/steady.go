// Package steady writes a large file to the disk of the raft log without holding up the log.
//
// The kernel keeps what is written until a sync, and then gives the disk all of it: a sync of the log waits behind that,
// for seconds, and a leader whose log waits is replaced. Synced as it is written, a file is never more than a step ahead.
package steady

import "io"

// Step is the most that is written between two syncs, in bytes.
const Step = 8 << 20

// Writer writes to w and calls sync after each Step. The last sync is the caller's.
func Writer(w io.Writer, sync func() error) io.Writer { return &writer{w: w, sync: sync} }

type writer struct {
	w     io.Writer
	sync  func() error
	ahead int
}

func (s *writer) Write(p []byte) (written int, err error) {
	for len(p) > 0 && err == nil {
		var n int
		n, err = s.w.Write(p[:min(len(p), Step-s.ahead)])
		p, written, s.ahead = p[n:], written+n, s.ahead+n
		if err == nil && s.ahead == Step {
			s.ahead, err = 0, s.sync()
		}
	}
	return written, err
}
