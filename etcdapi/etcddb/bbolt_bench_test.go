package etcddb

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/internal/host/pacedwriter"
	"github.com/tripod-cluster/tripod/store"
)

// BenchmarkWriteVersusBbolt compares this package's writer with a bulk load through bbolt. The "file" cases write a
// backup. The "stream" cases serve etcd's Snapshot RPC, for which bbolt needs a temporary file.
// docs/decisions/0031-own-bbolt-writer.md has the results.
func BenchmarkWriteVersusBbolt(b *testing.B) {
	const keys, valueSize = 100_000, 1 << 10
	s := store.New(store.Options{})
	for i := range keys {
		apply(b, s, put(fmt.Sprintf("/registry/pods/%06d", i), strings.Repeat("v", valueSize), 0))
	}
	sn := s.Snapshot()
	defer sn.Close()

	measureWriter(b, "file/own", func(path string) error { return Write(path, sn, origin) })
	measureWriter(b, "stream/own", func(string) error {
		stream, err := NewStream(sn, origin)
		if err == nil {
			_, err = stream.WriteTo(io.Discard)
		}
		return err
	})
	for _, txBytes := range []int{256 << 10, 1 << 20, 8 << 20, 128 << 20} {
		for _, mode := range []string{"file", "stream"} {
			measureWriter(b, fmt.Sprintf("%s/bbolt-%dKiB", mode, txBytes>>10), func(path string) error {
				if err := bulkLoad(path, sn, txBytes, mode == "file"); err != nil {
					return err
				}
				return appendChecksum(path, mode == "file")
			})
		}
	}
}

// measureWriter benchmarks write. It reports CPU time, which depends less on other load than elapsed time does, the
// growth of the resident set at its peak, and the disk space used.
func measureWriter(b *testing.B, name string, write func(path string) error) {
	b.Run(name, func(b *testing.B) {
		b.ReportAllocs()
		path := filepath.Join(b.TempDir(), "db")
		var cpu time.Duration
		var rssKiB, diskBytes int64
		for b.Loop() {
			b.StopTimer()
			debug.FreeOSMemory()
			// This resets the peak resident set size; see proc(5).
			if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil {
				b.Fatal(err)
			}
			rssBefore, cpuBefore := peakRSSKiB(b), cpuTime(b)
			b.StartTimer()
			if err := write(path); err != nil {
				b.Fatal(err)
			}
			b.StopTimer()
			cpu += cpuTime(b) - cpuBefore
			rssKiB = max(rssKiB, peakRSSKiB(b)-rssBefore)
			if info, err := os.Stat(path); err == nil {
				diskBytes = info.Size()
			}
			if err := os.RemoveAll(path); err != nil {
				b.Fatal(err)
			}
			b.StartTimer()
		}
		b.ReportMetric(cpu.Seconds()*1000/float64(b.N), "cpu-ms/op")
		b.ReportMetric(float64(rssKiB)/(1<<10), "extra-rss-MiB")
		b.ReportMetric(float64(diskBytes)/(1<<20), "disk-MiB")
	})
}

// cpuTime returns the user and system time that this process has used.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func peakRSSKiB(b *testing.B) (kib int64) {
	status, err := os.ReadFile("/proc/self/status")
	if err == nil {
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		_, err = fmt.Sscan(rest, &kib)
	}
	if err != nil {
		b.Fatal(err)
	}
	return kib
}

// bulkLoad writes the key bucket of sn with bbolt's fastest settings: sorted keys, full pages, no remapping, no sync per
// commit, and one reused buffer for the values. It commits every txBytes. If durable is set, it syncs about as often as
// Write does. It omits the small buckets, which favors bbolt slightly.
func bulkLoad(path string, sn *store.Snapshot, txBytes int, durable bool) (err error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{
		NoSync: true, NoGrowSync: true, NoFreelistSync: true, InitialMmapSize: 1 << 30, PageSize: filePageSize,
	})
	if err != nil {
		return err
	}
	var tx *bolt.Tx
	defer func() {
		if tx != nil {
			_ = tx.Rollback() // It fails harmlessly after a commit.
		}
		err = errors.Join(err, db.Close())
	}()
	var keys *bolt.Bucket
	begin := func() (err error) {
		if tx, err = db.Begin(true); err != nil {
			return err
		}
		if keys, err = tx.CreateBucketIfNotExists([]byte(bucketKey)); err == nil {
			keys.FillPercent = 1
		}
		return err
	}
	if err := begin(); err != nil {
		return err
	}
	var key []byte
	values, unsynced := make([]byte, 0, txBytes+64<<10), 0
	err = sn.Versions(func(kv *mvccpb.KeyValue, sub int64) (err error) {
		start := len(values)
		if values, err = (proto.MarshalOptions{}).MarshalAppend(values, kv); err != nil {
			return err
		}
		key = appendRevision(key[:0], kv.ModRevision, sub, false)
		if err := keys.Put(key, values[start:]); err != nil || len(values) < txBytes {
			return err
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		if unsynced += len(values); durable && unsynced >= pacedwriter.Step {
			if err := db.Sync(); err != nil {
				return err
			}
			unsynced = 0
		}
		values = values[:0]
		return begin()
	})
	if err != nil {
		return err
	}
	return tx.Commit()
}

// appendChecksum reads a database and appends its SHA-256, as etcd's snapshot format requires.
func appendChecksum(path string, durable bool) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return err
	}
	if _, err := f.Write(sum.Sum(nil)); err != nil || !durable {
		return err
	}
	return f.Sync()
}
