package store

import (
	"slices"
	"sort"
)

const chunkLen = 256

// changeLog holds the retained changes of the keyspace in the order they were
// made; changes of one transaction follow each other and share a ModRevision.
//
// A copy of the struct is an immutable view: append writes only slots beyond
// every view's end, and trim leaves the shared chunks alone. That holds as
// long as only the newest copy is appended to.
type changeLog struct {
	chunks []*[chunkLen]*Version
	start  int // slot of the first change in chunks[0]
	n      int
}

func (l *changeLog) append(kv *Version) {
	i := l.start + l.n
	if i == len(l.chunks)*chunkLen {
		l.chunks = append(l.chunks, new([chunkLen]*Version))
	}
	l.chunks[i/chunkLen][i%chunkLen] = kv
	l.n++
}

func (l *changeLog) at(i int) *Version {
	i += l.start
	return l.chunks[i/chunkLen][i%chunkLen]
}

// seek returns the index of the first change of revision rev or later; l.n
// when there is none.
func (l *changeLog) seek(rev int64) int {
	// Most watchers are near the end, so the search widens from there.
	width := 2
	for width < l.n && l.at(l.n-width).modRev >= rev {
		width *= 4
	}
	from := max(l.n-width, 0)
	return from + sort.Search(l.n-from, func(i int) bool { return l.at(from+i).modRev >= rev })
}

// trim drops the first i changes.
func (l *changeLog) trim(i int) {
	at := l.start + i
	l.chunks = slices.Clone(l.chunks[min(at/chunkLen, len(l.chunks)):])
	l.start = at % chunkLen
	l.n -= i
	if len(l.chunks) == 0 {
		l.start = 0
	}
}
