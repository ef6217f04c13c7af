package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/crilog"
)

// PositionsFile is in noded's state directory.
const PositionsFile = "log-forwarding.json"

const positionsFormat = 1

// positions says what the server has received.
type positions struct {
	Format int `json:"format"`
	// Offsets has the number of forwarded bytes by the ID of the file.
	Offsets map[string]int64 `json:"offsets"`
	// Unfinished has the lines that have only partly been read, by the ID of the container's run.
	Unfinished map[string]unfinished `json:"unfinished"`
}

// unfinished has the text that was read but not yet sent, because its line goes on.
type unfinished struct {
	Stdout []byte `json:"stdout,omitempty"`
	Stderr []byte `json:"stderr,omitempty"`
	// Inside is the stream of an entry that was too long for one read.
	Inside crilog.Stream `json:"inside,omitempty"`
}

func (u unfinished) hasText() bool { return len(u.Stdout)+len(u.Stderr) > 0 }

func emptyPositions() positions {
	return positions{Format: positionsFormat, Offsets: map[string]int64{}, Unfinished: map[string]unfinished{}}
}

func loadPositions(path string) (positions, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return emptyPositions(), err
	}
	var p positions
	if err := json.Unmarshal(content, &p); err != nil {
		return emptyPositions(), fmt.Errorf("read %s: %w", path, err)
	}
	if p.Format != positionsFormat || p.Offsets == nil || p.Unfinished == nil {
		return emptyPositions(), fmt.Errorf("%s does not have the format %d", path, positionsFormat)
	}
	return p, nil
}

func (p positions) save(path string) error {
	content, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(content), 0o600)
}
