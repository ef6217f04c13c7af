package customwrites

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"sync"
)

// check identifies a test whose result depends only on its input, such as the validation by one schema. It is a secret
// salt, so nobody can search for two inputs with the same key. A changed CRD gets new checks.
type check [16]byte

func newCheck() (c check) {
	_, _ = rand.Read(c[:]) // It never fails.
	return c
}

// checkKey identifies one input of one check.
type checkKey struct {
	slot uint32
	hash [12]byte
}

// passedChecks holds the inputs that have passed a check, in 2 MiB. A new entry replaces the one in its slot.
var passedChecks struct {
	mu    sync.Mutex
	slots [1 << 17]struct {
		hash [12]byte
		cost uint32
	}
}

// keyOfText returns the key of an input. The label tells apart the inputs that have the same text.
func (c check) keyOfText(label string, text []byte) checkKey {
	header := append(make([]byte, 0, 128), c[:]...)
	header = append(binary.AppendUvarint(header, uint64(len(label))), label...)
	hash := sha256.New()
	hash.Write(header)
	hash.Write(text)
	sum := hash.Sum(header[:0])
	return checkKey{slot: binary.LittleEndian.Uint32(sum) % uint32(len(passedChecks.slots)), hash: [12]byte(sum[4:])}
}

// keyOfValue is keyOfText for decoded JSON. It returns false if the value cannot be hashed.
func (c check) keyOfValue(label string, value any) (checkKey, bool) {
	e := newValueEncoder()
	defer e.release()
	e.withTypes = true
	if err := e.appendValue(value, 0); err != nil {
		return checkKey{}, false
	}
	return c.keyOfText(label, e.output), true
}

// lookup reports whether the input is known to have passed, and returns the cost that was recorded for it.
func (k checkKey) lookup() (cost uint32, hasPassed bool) {
	passedChecks.mu.Lock()
	defer passedChecks.mu.Unlock()
	entry := passedChecks.slots[k.slot]
	return entry.cost, entry.hash == k.hash
}

func (k checkKey) hasPassed() bool {
	_, hasPassed := k.lookup()
	return hasPassed
}

// recordPass records that the input has passed. cost is that of its CEL rules, if the check has any.
func (k checkKey) recordPass(cost uint32) {
	passedChecks.mu.Lock()
	defer passedChecks.mu.Unlock()
	entry := &passedChecks.slots[k.slot]
	entry.hash, entry.cost = k.hash, cost
}

// identical reports whether two decoded JSON values have the same types and content. It returns false for other types.
func identical(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok || len(a) != len(b) || (a == nil) != (b == nil) {
			return false
		}
		for key, value := range a {
			if other, ok := b[key]; !ok || !identical(value, other) {
				return false
			}
		}
		return true
	case []any:
		b, ok := b.([]any)
		if !ok || len(a) != len(b) || (a == nil) != (b == nil) {
			return false
		}
		for i := range a {
			if !identical(a[i], b[i]) {
				return false
			}
		}
		return true
	case float64:
		b, ok := b.(float64)
		return ok && math.Float64bits(a) == math.Float64bits(b)
	case string, int64, bool, nil:
		return a == b
	}
	return false
}

// isHeaderField reports whether a top-level field is one that every object has.
func isHeaderField(name string) bool {
	return name == "apiVersion" || name == "kind" || name == "metadata"
}
