package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/nodeagent/crilog"
)

const (
	// bufferBytes fits into a CPU's cache.
	bufferBytes = 256 << 10
	// disorder is how far the times of neighbouring entries, and a file's modification time, may be out of order.
	disorder = int64(time.Second)
)

// line is a line of a container, which may be spread over several entries.
type line struct {
	time      int64 // of its first entry
	stream    crilog.Stream
	text      []byte
	truncated bool

	open, matches bool
	// end has the last bytes of an open line, for a match that continues in the next entry.
	end []byte
}

// scanner finds the lines of one log that contain a text. It searches whole buffers, and parses only the entries that
// contain the text or belong to a split line.
type scanner struct {
	buffer []byte
	grep   []byte
	// window can shrink during a scan.
	window func() podlogs.Window
	// emit must not keep the line.
	emit func(*line)

	stdout, stderr line
	// overlong is the line whose current entry is longer than the buffer, and overlongEnds whether that entry is its last.
	overlong     *line
	overlongEnds bool
}

func (s *scanner) hasOpenLine() bool { return s.stdout.open || s.stderr.open }

// scan reads one file. A line can continue in the next. Unless isComplete, an entry without a line feed is ignored.
func (s *scanner) scan(ctx context.Context, file io.Reader, isComplete bool) error {
	s.overlong = nil
	for filled := 0; ; {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := io.ReadFull(file, s.buffer[filled:])
		atEnd := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !atEnd {
			return err
		}
		data := s.continueOverlong(s.buffer[:filled+n])
		end := bytes.LastIndexByte(data, '\n') + 1
		s.scanEntries(data[:end])
		rest := data[end:]
		switch {
		case atEnd && isComplete:
			s.addEntry(rest, true)
			return nil
		case atEnd:
			return nil
		case len(rest) == len(s.buffer):
			s.addEntry(rest, false)
			filled = 0
		default:
			filled = copy(s.buffer, rest)
		}
	}
}

// continueOverlong consumes the rest of an entry that did not fit into the buffer.
func (s *scanner) continueOverlong(data []byte) []byte {
	if s.overlong == nil {
		return data
	}
	content, rest, ended := bytes.Cut(data, []byte{'\n'})
	s.extend(s.overlong, content, ended && s.overlongEnds)
	if ended {
		s.overlong = nil
	}
	return rest
}

// scanEntries takes whole entries, each with its line feed.
func (s *scanner) scanEntries(data []byte) {
	if len(data) == 0 {
		return
	}
	nextMatch, nextPartial, rare := -1, -1, rarestByte(data, s.grep)
	if isOutside(s.window(), entryTime(data), lastEntryTime(data)) {
		nextMatch = len(data)
	}
	for position := 0; position < len(data); {
		if !s.hasOpenLine() {
			if nextMatch < position {
				nextMatch = position + indexOrLength(data[position:], s.grep, rare)
			}
			if nextPartial < position {
				nextPartial = position + indexOfPartialTag(data[position:])
			}
			next := min(nextMatch, nextPartial)
			if next == len(data) {
				return
			}
			position += bytes.LastIndexByte(data[position:next], '\n') + 1
		}
		length := bytes.IndexByte(data[position:], '\n')
		s.addEntry(data[position:position+length], true)
		position += length + 1
	}
}

// rarestByte returns the offset of the byte of text that is least frequent in the start of data.
func rarestByte(data, text []byte) (offset int) {
	var counts [256]int
	for _, b := range data[:min(len(data), 2048)] {
		counts[b]++
	}
	for i, b := range text {
		if counts[b] < counts[text[offset]] {
			offset = i
		}
	}
	return offset
}

// indexOrLength is bytes.Index, but returns len(data) if there is no match. bytes.Index is fast only while the first byte
// of the text is rare, so this looks for the byte at the offset rare instead.
func indexOrLength(data, text []byte, rare int) int {
	position := 0
	for misses := 0; len(text) > 0 && position+len(text) <= len(data) && misses <= 4+position/32; misses++ {
		i := bytes.IndexByte(data[position+rare:], text[rare])
		if i < 0 {
			return len(data)
		}
		if position += i; bytes.HasPrefix(data[position:], text) {
			return position
		}
		position++
	}
	if i := bytes.Index(data[position:], text); i >= 0 {
		return position + i
	}
	return len(data)
}

// indexOfPartialTag returns len(data) if no entry is partial. It can also find a container's own text.
func indexOfPartialTag(data []byte) int {
	for position := 0; ; position++ {
		i := bytes.IndexByte(data[position:], 'P')
		if i < 0 {
			return len(data)
		}
		position += i
		if before := data[:position]; bytes.HasSuffix(before, []byte("stdout ")) || bytes.HasSuffix(before, []byte("stderr ")) {
			return position
		}
	}
}

func (s *scanner) addEntry(raw []byte, isWhole bool) {
	if len(raw) == 0 {
		return
	}
	entry, err := crilog.Parse(raw)
	if err != nil {
		return // A torn entry after a power cut must not hide the rest.
	}
	l := &s.stdout
	if entry.Stream == crilog.Stderr {
		l = &s.stderr
	}
	if !l.open {
		*l = line{time: entry.Time.UnixNano(), stream: entry.Stream, text: l.text[:0], end: l.end[:0], open: true}
	}
	if !isWhole {
		s.overlong, s.overlongEnds = l, !entry.Partial
	}
	s.extend(l, entry.Content, isWhole && !entry.Partial)
}

func (s *scanner) extend(l *line, content []byte, isLast bool) {
	l.matches = l.matches || bytes.Contains(content, s.grep)
	if !l.matches && (!isLast || len(l.end) > 0) {
		l.end = append(l.end, content...)
		l.matches = bytes.Contains(l.end, s.grep)
		l.end = append(l.end[:0], l.end[max(0, len(l.end)-len(s.grep)):]...)
	}
	room := podlogsapi.MaxTextBytes - len(l.text)
	l.text, l.truncated = append(l.text, content[:min(room, len(content))]...), l.truncated || len(content) > room
	if isLast {
		s.endLine(l)
	}
}

func (s *scanner) endLine(l *line) {
	if l.open && l.matches && s.window().Has(l.time) {
		s.emit(l)
	}
	l.open = false
}

// finish ends a log. The open lines of a running container are left out, because a later search finds them whole.
func (s *scanner) finish(hasEnded bool) {
	for _, l := range []*line{&s.stdout, &s.stderr} {
		l.open = l.open && hasEnded
		s.endLine(l)
	}
}

// isOutside reports whether the entries between two times are all outside a window. If a time is unknown, or the clock
// was set back between them, it reports false.
func isOutside(w podlogs.Window, first, last int64) bool {
	return first != 0 && last != 0 && first-disorder <= last && (last+disorder < w.From || first-disorder > w.To)
}

// entryTime returns the time of the entry at the start of data, or 0.
func entryTime(data []byte) int64 {
	raw, _, _ := bytes.Cut(data[:min(len(data), maxTimeBytes)], []byte{' '})
	t, err := time.Parse(time.RFC3339Nano, string(raw))
	if err != nil {
		return 0
	}
	return t.UnixNano()
}

const maxTimeBytes = len(time.RFC3339Nano) + 1

func lastEntryTime(data []byte) int64 {
	return entryTime(data[bytes.LastIndexByte(bytes.TrimSuffix(data, []byte{'\n'}), '\n')+1:])
}
