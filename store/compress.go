package store

import (
	"cmp"
	"slices"

	"github.com/tidwall/btree"
)

const (
	defaultCompressAbove = 8 << 20
	// minCompressedLen is the shortest value that is worth compressing.
	minCompressedLen = 384

	// A value is compressed if its delta is at most 1/minRatio of its length. Otherwise it stays whole, and so becomes a
	// better base for the values that resemble it. The search for a base ends early at 1/goodRatio.
	minRatio  = 5
	goodRatio = 8
	// shortDelta is a length that is accepted at any ratio, because names, UIDs and timestamps alone take about that much.
	shortDelta = 192

	neighborsPerSide = 4
	recentBases      = 16
	maxAttempts      = 3

	// After backoffFailures incompressible values in a row, only one value in backoffInterval is tried.
	backoffFailures = 64
	backoffInterval = 32
)

// compressor replaces values with deltas against similar values. Its choices may differ between peers, and must not
// affect anything that the store returns. It is for one goroutine.
type compressor struct {
	above int64 // the size of the store from which values are compressed

	recent   [recentBases]*Version // most recently used first
	failures int                   // consecutive values that were not compressed

	encoder     deltaEncoder
	candidates  []baseCandidate
	best, trial []byte
}

type baseCandidate struct {
	base *Version
	// distance is the difference in length between the new value and a value that uses base. It is a cheap measure of
	// similarity: the replicas of a workload have almost the same length in the same phase of their life.
	distance int
}

// compress tries to compress v, which no reader may have seen yet. size is the size of the store. The candidates for a
// base are the recently used bases and, unless keys is nil, those of v's previous version and of the adjacent keys.
func (c *compressor) compress(v *Version, size int64, keys *btree.Map[string, entry]) {
	if size < c.above || v.valueLen < minCompressedLen || v.valueLen > maxBaseLen {
		return
	}
	if c.failures++; c.failures > backoffFailures && c.failures%backoffInterval != 0 {
		return
	}
	c.findCandidates(v, keys)
	limit := max(v.valueLen/minRatio, shortDelta)
	for _, candidate := range c.candidates[:min(len(c.candidates), maxAttempts)] {
		c.encoder.setBase(sharedBytes(candidate.base.data))
		var ok bool
		if c.trial, ok = c.encoder.encode(c.trial, sharedBytes(v.data), limit); !ok {
			continue
		}
		c.best, c.trial, v.base = c.trial, c.best, candidate.base
		if limit = len(c.best) - 1; limit < v.valueLen/goodRatio {
			break
		}
	}
	clear(c.candidates)
	if v.base != nil {
		v.data, c.failures = string(c.best), 0
	}
	c.markRecent(cmp.Or(v.base, v))
}

// compressOrCopy is like compress, for a value in a buffer that will be reused. v then no longer refers to the buffer.
func (c *compressor) compressOrCopy(v *Version, size int64, keys *btree.Map[string, entry]) {
	if c.compress(v, size, keys); v.base == nil {
		v.setValue(v.AppendValue(nil))
	}
}

// findCandidates fills c.candidates, most promising first.
func (c *compressor) findCandidates(v *Version, keys *btree.Map[string, entry]) {
	c.candidates = c.candidates[:0]
	if keys != nil {
		visited := 0
		visit := func(_ string, e entry) bool {
			c.addCandidate(v, e.latest)
			visited++
			return visited%neighborsPerSide != 0
		}
		keys.Descend(v.key, visit)
		keys.Ascend(v.key, visit)
	}
	for _, base := range c.recent {
		if base != nil {
			c.addCandidate(v, base)
		}
	}
	slices.SortStableFunc(c.candidates, func(a, b baseCandidate) int { return a.distance - b.distance })
}

func (c *compressor) addCandidate(v, similar *Version) {
	base := cmp.Or(similar.base, similar)
	// A delta keeps its base in memory after the base was compacted, so a small value must not use a large base.
	if base.valueLen < v.valueLen/2 || base.valueLen > min(2*v.valueLen, maxBaseLen) {
		return
	}
	distance := max(v.valueLen-similar.valueLen, similar.valueLen-v.valueLen)
	for i := range c.candidates {
		if known := &c.candidates[i]; known.base == base {
			known.distance = min(known.distance, distance)
			return
		}
	}
	c.candidates = append(c.candidates, baseCandidate{base, distance})
}

func (c *compressor) markRecent(base *Version) {
	i := slices.Index(c.recent[:], base)
	if i < 0 {
		i = len(c.recent) - 1
	}
	copy(c.recent[1:], c.recent[:i])
	c.recent[0] = base
}
