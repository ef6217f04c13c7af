package restic

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const (
	maxLineBytes  = 64 << 10
	maxErrorLines = 4
	maxErrorBytes = 500
)

// message is a line of JSON output, as described in the chapter "Scripting" of restic's manual.
type message struct {
	Type           string                   `json:"message_type"`
	TotalBytes     int64                    `json:"total_bytes"`
	BytesDone      int64                    `json:"bytes_done"`
	BytesRestored  int64                    `json:"bytes_restored"`
	BytesSkipped   int64                    `json:"bytes_skipped"`
	BytesProcessed int64                    `json:"total_bytes_processed"`
	BytesAdded     int64                    `json:"data_added_packed"`
	FilesProcessed uint64                   `json:"total_files_processed"`
	DirsNew        uint64                   `json:"dirs_new"`
	DirsChanged    uint64                   `json:"dirs_changed"`
	DirsUnmodified uint64                   `json:"dirs_unmodified"`
	SnapshotID     string                   `json:"snapshot_id"`
	Message        string                   `json:"message"`
	Error          struct{ Message string } `json:"error"`
}

// runWithProgress runs a backup or a restore, and returns its summary.
func (r Repository) runWithProgress(ctx context.Context, c command) (summary message, err error) {
	progress := newProgressMeter(r.Progress, c.stdinBytes)
	c.stdout = &lineWriter{handle: func(line []byte) {
		var m message
		if json.Unmarshal(line, &m) != nil {
			return
		}
		if m.Type == "summary" {
			summary = m
		}
		progress.advance(max(m.BytesDone, m.BytesProcessed, m.BytesRestored+m.BytesSkipped), max(m.TotalBytes, m.BytesProcessed))
	}}
	err = r.run(ctx, c)
	return summary, err
}

// lineWriter calls handle with each line, cut to maxLineBytes.
type lineWriter struct {
	handle func([]byte)
	line   []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		w.line = append(w.line, part[:min(len(part), maxLineBytes-len(w.line))]...)
		if part[len(part)-1] == '\n' {
			w.handle(w.line)
			w.line = w.line[:0]
		}
	}
	return len(p), nil
}

// damageText matches restic's reports of missing or corrupt data, for which it has no exit code.
var damageText = regexp.MustCompile(`repository contains errors|ciphertext verification failed|(invalid|wrong) data returned|` +
	`config or key \w+ is damaged|config file has zero size|not found in (repository|index)|[Uu]nknown blob|` +
	`<(data|index|snapshot)/\w+> does not exist|unexpected HTTP response \(416\)|index is not complete|packs from index missing`)

// adviceText matches restic's advice, which does not apply. The next backup starts a new repository instead of repairing
// one, and restic's developers cannot help with a destination's damage.
var adviceText = regexp.MustCompile(` repair|Please open an issue|Please report this error|^https://github\.com/restic/`)

// errorLog keeps the first and the last of restic's error messages.
type errorLog struct {
	lines  []string
	damage bool
	// localFailure is set if restic cannot use its cache, which a check also reports as errors in the repository.
	localFailure bool
	// incomplete is set if restic has left something out, but may still exit with 0.
	incomplete bool
	// abortRestore, if set, receives the error about a file that does not fit into the target, or whose path is too long.
	abortRestore func(error)
}

// unreadableXattrText begins restic's only report of an attribute that it leaves out.
const unreadableXattrText = "can not obtain extended attribute"

func (l *errorLog) add(line []byte) {
	text := string(line)
	var m message
	if json.Unmarshal(line, &m) == nil {
		text = cmp.Or(m.Message, m.Error.Message)
	}
	l.damage = l.damage || damageText.MatchString(text)
	l.localFailure = l.localFailure || strings.Contains(text, workDirPrefix)
	l.incomplete = l.incomplete || strings.HasPrefix(text, unreadableXattrText)
	text = strings.TrimSpace(text)
	if m.Type != "error" { // A stack trace may follow. In the error of a file, a line break is part of its name.
		text, _, _ = strings.Cut(text, "\n")
	}
	isLocal := strings.Contains(text, workDirPrefix)
	text = shortenMiddle(strings.ReplaceAll(text, "\n", `\n`))
	switch {
	case l.abortRestore == nil || isLocal:
	case strings.HasSuffix(text, syscall.ENOSPC.Error()), strings.HasSuffix(text, syscall.EDQUOT.Error()):
		l.abortRestore(fmt.Errorf("%w: %s", ErrNoSpace, text))
	case strings.HasSuffix(text, syscall.ENAMETOOLONG.Error()):
		l.abortRestore(fmt.Errorf("%w: %s", errPathTooLong, text))
	}
	if text != "" && !slices.Contains(l.lines, text) && !adviceText.MatchString(text) {
		l.lines = append(l.lines[:min(len(l.lines), maxErrorLines-1)], text)
	}
}
