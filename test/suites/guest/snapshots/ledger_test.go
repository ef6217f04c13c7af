package snapshots

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// A ledger is a ring of numbered records. Each is flushed before the next is written, as in a database's log.
const (
	recordBytes = 4096
	ringRecords = 256
)

func record(number uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, number), recordBytes/8)
}

// newLedger writes the first round of records.
func newLedger(t *testing.T, path string) {
	t.Helper()
	var ring []byte
	for number := range uint64(ringRecords) {
		ring = append(ring, record(number)...)
	}
	check(t, writeAt(path, ring, 0, true))
}

// lastRecord returns the number of a ledger's last record. It fails unless all earlier ones of the ring are intact.
func lastRecord(t *testing.T, path string) uint64 {
	t.Helper()
	ring, err := readStart(path, ringRecords*recordBytes)
	check(t, err)
	var last uint64
	for slot := range ringRecords {
		last = max(last, binary.BigEndian.Uint64(ring[slot*recordBytes:]))
	}
	if last < ringRecords-1 {
		t.Fatalf("%s: got the last record %d, want at least one round", path, last)
	}
	for number := last + 1 - ringRecords; number <= last; number++ {
		if got := ring[number%ringRecords*recordBytes:][:recordBytes]; !bytes.Equal(got, record(number)) {
			t.Fatalf("%s: got %x at the place of record %d, although record %d was written", path, got[:8], number, last)
		}
	}
	return last
}

// appendRecords continues ledgers after record last until ctx ends. It writes each record to all of them, in order.
func appendRecords(ctx context.Context, paths []string, last uint64, acknowledge func(uint64)) error {
	var files []*os.File
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		files = append(files, f)
	}
	for number := last + 1; ctx.Err() == nil; number++ {
		for _, f := range files {
			_, err := f.WriteAt(record(number), int64(number%ringRecords*recordBytes))
			if err := errors.Join(err, f.Sync()); err != nil {
				return err
			}
		}
		acknowledge(number)
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// writer appends to ledgers in the background.
type writer struct {
	acknowledged atomic.Uint64
	stop         func() // fails the test if a write has failed
}

func startWriter(t *testing.T, path string) *writer {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	w, done := new(writer), make(chan error, 1)
	last := lastRecord(t, path)
	w.acknowledged.Store(last)
	go func() { done <- appendRecords(ctx, []string{path}, last, w.acknowledged.Store) }()
	w.stop = func() { cancel(); check(t, <-done) }
	return w
}

// awaitProgress returns a record that was acknowledged after the call.
func (w *writer) awaitProgress(t *testing.T) uint64 {
	t.Helper()
	want := w.acknowledged.Load() + 3
	poll.Until(t, patience, "the writer continues", func() bool { return w.acknowledged.Load() >= want })
	return w.acknowledged.Load()
}
