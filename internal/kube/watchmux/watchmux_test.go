package watchmux

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
)

type fakeSource struct {
	out     *Writer
	stopped bool
}

func (s *fakeSource) MoveTo(out *Writer) bool { s.out = out; return true }
func (s *fakeSource) Refresh()                { _, _ = s.out.Write([]byte("bookmark")) }
func (s *fakeSource) Stop()                   { s.stopped = true }

func openMux(t *testing.T, ids ...uint64) (*Mux, []*fakeSource) {
	_, m := WithMux(t.Context())
	if _, moved := m.Add(0, &fakeSource{}); moved {
		t.Fatal("got a moved watch before Open")
	}
	m.Open(7, func(b []byte, id uint64, events []byte) []byte { return fmt.Appendf(b, "%d:%s ", id, events) })
	var sources []*fakeSource
	for i, id := range ids {
		sources = append(sources, &fakeSource{})
		if session, _ := m.Add(id, sources[i]); session != "7" {
			t.Fatalf("got the session %q, want 7", session)
		}
	}
	return m, sources
}

func TestMux_SlowNodeBlocksItsWatchesInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, sources := openMux(t, 0, 1)
		defer m.Close() // The test deadlocks unless this releases the writer.
		go func() {
			for err := error(nil); err == nil; {
				_, err = sources[0].out.Write(make([]byte, maxPendingBytes))
			}
		}()
		synctest.Wait()
		go sources[1].Refresh()
		var sent bytes.Buffer
		for range 2 {
			synctest.Wait()
			_ = m.Drain(&sent)
		}
		if found := bytes.Contains(sent.Bytes(), []byte("1:bookmark")); !found || sent.Len() >= 3*maxPendingBytes {
			t.Errorf("got %d bytes, with the second watch's event: %t; want two writes of the first watch and that event", sent.Len(), found)
		}
	})
}

func TestMux_RefreshesTheLatestWatchOfEachSlotInOneWrite(t *testing.T) {
	m, sources := openMux(t, 0, 1, slotCount)
	if !sources[0].stopped {
		t.Error("got a replaced watch that runs, want it stopped")
	}
	sources[0].out.Close()
	wakes := 0
	m.OnPending(func() { wakes++ })
	m.Refresh()
	var sent bytes.Buffer
	if want := "0: 16:bookmark 1:bookmark "; m.Drain(&sent) != nil || sent.String() != want || wakes != 1 {
		t.Errorf("got %q in %d writes, want %q in one", &sent, wakes, want)
	}
}

func TestDemux_SlowReaderEndsOnlyItsWatch(t *testing.T) {
	var d Demux
	session, slow, other := fmt.Sprint(d.OpenSession()), d.NewWatch(), d.NewWatch()
	slow.MovedTo(session)
	d.Deliver(slow.id, make([]byte, maxUnreadBytes))
	d.Deliver(slow.id, []byte("dropped"))
	successor := d.NewWatch()
	d.Deliver(slow.id, []byte("after a gap"))
	d.Deliver(other.id, []byte("event"))
	other.MovedTo(session)
	d.CloseSession()
	successor.MovedTo(session)
	for w, want := range map[*Watch]int64{slow: maxUnreadBytes, other: 5, successor: 0} {
		if got, err := io.Copy(io.Discard, w); got != want || err != nil {
			t.Errorf("got %d bytes and %v, want %d", got, err, want)
		}
	}
}
