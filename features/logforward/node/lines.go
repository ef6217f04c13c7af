package node

import (
	"bytes"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/tripod-cluster/tripod/internal/syslog"
	"github.com/tripod-cluster/tripod/nodeagent/crilog"
)

// maxLineBytes leaves room for the names in a message of the package syslog. A longer line becomes several messages.
const maxLineBytes = 6 << 10

// lineJoiner turns the entries of one run of a container into messages.
type lineJoiner struct {
	unfinished
	node, prefix string
	messages     []syslog.Message
}

// consume returns how many bytes of data it has used. It leaves an incomplete entry, unless that fills a whole read.
func (j *lineJoiner) consume(data []byte, fullRead bool) (used int) {
	for line := range bytes.Lines(data) {
		text, complete := bytes.CutSuffix(line, []byte("\n"))
		if !complete && (used > 0 || !fullRead) {
			break
		}
		used += len(line)
		entry := crilog.Entry{Time: time.Now(), Stream: j.Inside, Content: text}
		if j.Inside == "" {
			var err error
			if entry, err = crilog.Parse(text); err != nil {
				continue // A power cut can leave a damaged line.
			}
		}
		if j.Inside = ""; !complete {
			j.Inside, entry.Partial = entry.Stream, true
		}
		j.add(entry)
	}
	return used
}

func (j *lineJoiner) add(entry crilog.Entry) {
	begun := &j.Stdout
	if entry.Stream == crilog.Stderr {
		begun = &j.Stderr
	}
	text := entry.Content
	if len(*begun) > 0 {
		text = slices.Concat(*begun, text)
	}
	for len(text) > maxLineBytes {
		end := maxLineBytes
		for end > maxLineBytes-utf8.UTFMax && !utf8.RuneStart(text[end]) {
			end--
		}
		j.emit(entry, text[:end])
		text = text[end:]
	}
	if *begun = nil; entry.Partial {
		*begun = bytes.Clone(text)
	} else {
		j.emit(entry, text)
	}
}

// finish ends the lines that have no line feed, as the last output of a crash often does.
func (j *lineJoiner) finish(at time.Time) {
	if len(j.Stdout) > 0 {
		j.add(crilog.Entry{Time: at, Stream: crilog.Stdout})
	}
	if len(j.Stderr) > 0 {
		j.add(crilog.Entry{Time: at, Stream: crilog.Stderr})
	}
}

func (j *lineJoiner) emit(entry crilog.Entry, text []byte) {
	j.messages = append(j.messages, syslog.Message{Time: entry.Time, Severity: syslog.Info, Host: j.node, Program: "container", ID: string(entry.Stream), Text: j.prefix + string(text)})
}
