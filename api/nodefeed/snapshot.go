package nodefeed

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"sync"

	v1 "k8s.io/api/core/v1"
)

// encodedNode is the projection of one Node. The zero value stands for a deleted Node.
type encodedNode struct {
	digest uint64
	list   []byte // a NodeList with one item; protobuf lists can be concatenated
}

func digestOf(n *v1.Node) uint64 {
	b, _ := stableProjection(n).Marshal() // The generated encoder sorts maps, and cannot fail for these fields.
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

func encodeProjection(n *v1.Node) []byte {
	b, _ := (&v1.NodeList{Items: []v1.Node{*Project(n)}}).Marshal() // It cannot fail for these fields.
	return b
}

// bucket holds the Nodes whose names have the same hash. It is immutable once its snapshot is published.
type bucket struct {
	nodes  map[string]encodedNode
	digest uint64 // the XOR of the nodes' digests

	compressOnce sync.Once
	frame        []byte
}

var compressors = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.BestSpeed) // It fails only for an invalid level.
	return w
}}

// replacementFrame returns the frame with the bucket's whole content.
func (b *bucket) replacementFrame(index byte) []byte {
	b.compressOnce.Do(func() {
		var compressed bytes.Buffer // Writes to it cannot fail.
		w := compressors.Get().(*flate.Writer)
		defer compressors.Put(w)
		w.Reset(&compressed)
		for _, n := range b.nodes {
			_, _ = w.Write(n.list)
		}
		_ = w.Close()
		b.frame = appendFrame(nil, frameBucket, index, b.digest, compressed.Bytes())
	})
	return b.frame
}

// snapshot is an immutable version of all projections. It does not refer to other snapshots, so a stream that is stuck
// retains only one.
type snapshot struct {
	sequence   uint64
	buckets    [bucketCount]*bucket
	batch      []byte        // the frames that turn the previous snapshot into this one
	superseded chan struct{} // closed when there is a newer snapshot
}

func emptySnapshot() *snapshot {
	s := &snapshot{superseded: make(chan struct{})}
	for i := range s.buckets {
		s.buckets[i] = &bucket{}
	}
	return s
}

// next returns the snapshot that results from changes, which are not newer than revision.
func (s *snapshot) next(changes map[string]encodedNode, revision int64) *snapshot {
	out := &snapshot{sequence: s.sequence + 1, buckets: s.buckets, superseded: make(chan struct{})}
	for name, n := range changes {
		i := bucketOf(name)
		if old := s.buckets[i]; out.buckets[i] == old {
			out.buckets[i] = &bucket{nodes: make(map[string]encodedNode, len(old.nodes)), digest: old.digest}
			maps.Copy(out.buckets[i].nodes, old.nodes)
		}
		b := out.buckets[i]
		b.digest ^= b.nodes[name].digest ^ n.digest
		if n.list == nil {
			delete(b.nodes, name)
			out.batch = appendFrame(out.batch, frameDelete, i, b.digest, []byte(name))
		} else {
			b.nodes[name] = n
			out.batch = appendFrame(out.batch, frameSet, i, b.digest, n.list)
		}
	}
	out.batch = appendFrame(out.batch, frameCommit, 0, uint64(revision), nil)
	return out
}

// framesSince returns the batch for a node at any position. The snapshot must not be newer than revision.
func (s *snapshot) framesSince(p *Position, revision int64) (frames [][]byte) {
	for i, b := range s.buckets {
		if b.digest != p.digests[i] {
			frames = append(frames, b.replacementFrame(byte(i)))
		}
	}
	return append(frames, appendFrame(nil, frameCommit, 0, uint64(revision), nil))
}

func (s *snapshot) position() *Position {
	p := &Position{}
	for i, b := range s.buckets {
		p.digests[i] = b.digest
	}
	return p
}
