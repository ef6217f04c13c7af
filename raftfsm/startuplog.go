package raftfsm

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// commandIndex records which log entries are commands, as a by-product of verifying the log.
type commandIndex struct {
	end    uint64          // the index after the last verified entry
	others map[uint64]bool // the entries that may have another type
}

// add records the next segment, whose first entry has the index base.
func (c *commandIndex) add(base uint64, scan segmentScan) {
	if c.others == nil {
		c.others = map[uint64]bool{}
	}
	for _, position := range scan.nonCommands {
		c.others[base+uint64(position)] = true
	}
	c.end = base + uint64(scan.entries)
}

// isCommandFrame reads the type of an entry in raft-wal's encoding, which starts with index, term and type as varints.
func isCommandFrame(payload []byte) bool {
	var field uint64
	for range 3 {
		var n int
		if field, n = binary.Uvarint(payload); n <= 0 {
			return false
		}
		payload = payload[n:]
	}
	return field == uint64(raft.LogCommand)
}

// startupLog spares raft.NewRaft a pass over the log. NewRaft reads every entry after the snapshot, but uses only the
// configurations and the last entry. Until endScan is called, other commands are returned without their contents.
type startupLog struct {
	*logStore
	commands commandIndex
	last     uint64 // the last index at startup
	scanned  atomic.Bool
}

// endScan must be called before Raft starts its goroutines.
func (l *startupLog) endScan() { l.scanned.Store(true) }

func (l *startupLog) GetLog(index uint64, out *raft.Log) error {
	if !l.scanned.Load() && index < min(l.last, l.commands.end) && !l.commands.others[index] {
		*out = raft.Log{Index: index, Type: raft.LogCommand}
		return nil
	}
	return l.logStore.GetLog(index, out)
}
