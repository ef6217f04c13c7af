package raftfsm

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/tripod-cluster/tripod/store"
)

func TestBoltStable_NoDiskWarningAfterRestore(t *testing.T) {
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	p.put(t, "k", "1")
	c.stop(p)
	c.beginFrom(p, store.New(store.Options{}), c.offline(p))

	var log bytes.Buffer
	s, err := openBoltStable(newOSFiles(), p.cfg.Dir, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	if log.Len() > 0 {
		t.Errorf("got the log %q, want no warning", log.String())
	}
}
