// Package logsearch searches an audit log with its rotated files, and merges the results of several peers.
//
// A search reads every line, because a clock that was once wrong leaves records out of order. It decodes only the lines
// whose time and text can match, and its memory is bounded by the query's limit.
package logsearch

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/features/audit/auditapi"
)

// maxLineBytes exceeds an event with a request and a response of the largest size.
const maxLineBytes = 32 << 20

// Search searches the log of the named peer. The query must be valid.
func Search(ctx context.Context, peer, path string, q auditapi.Query) (auditapi.Result, error) {
	files, err := openLog(path)
	defer func() {
		for _, file := range files {
			file.Close()
		}
	}()
	if err != nil {
		return auditapi.Result{}, fmt.Errorf("open the audit log: %w", err)
	}
	s := search{filter: newFilter(q), matches: newNewest(q.Limit), log: auditapi.Log{Peer: peer}}
	for _, file := range files {
		if err := s.scan(ctx, file); err != nil {
			return auditapi.Result{}, fmt.Errorf("read %s: %w", file.Name(), err)
		}
	}
	result := s.matches.result()
	result.Logs = []auditapi.Log{s.log}
	return result, nil
}

// openLog opens the files, newest first. It lists the rotated ones after it has opened the current one, so a rotation
// can repeat a file but cannot hide one. It returns the open files even together with an error.
func openLog(path string) (files []*os.File, _ error) {
	open := func(path string) error {
		file, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) { // A rotation has just renamed or removed it.
			return nil
		}
		if err != nil {
			return err
		}
		files = append(files, file)
		return nil
	}
	if err := open(path); err != nil {
		return files, err
	}
	dir := filepath.Dir(path)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return files, err
	}
	for _, entry := range slices.Backward(entries) {
		if !isRotated(entry.Name(), filepath.Base(path)) {
			continue
		}
		if err := open(filepath.Join(dir, entry.Name())); err != nil {
			return files, err
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s does not exist", path)
	}
	return files, nil
}

// isRotated recognizes the names that the API server gives to old files, such as audit-2027-01-08T02-00-00.000.log.
func isRotated(name, current string) bool {
	extension := filepath.Ext(current)
	rest, hasPrefix := strings.CutPrefix(name, strings.TrimSuffix(current, extension)+"-")
	stamp, hasSuffix := strings.CutSuffix(rest, extension)
	_, err := time.Parse("2006-01-02T15-04-05.000", stamp)
	return hasPrefix && hasSuffix && err == nil
}

type search struct {
	filter  filter
	matches *newest
	log     auditapi.Log
}

func (s *search) scan(ctx context.Context, file io.Reader) error {
	reader := bufio.NewReaderSize(file, 256<<10)
	var line []byte
	for ctx.Err() == nil {
		part, err := reader.ReadSlice('\n')
		if len(line) <= maxLineBytes {
			line = append(line, part...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF): // A last line without its end is still being written.
			return nil
		case err != nil:
			return err
		}
		s.add(line)
		line = line[:0]
	}
	return ctx.Err()
}

func (s *search) add(line []byte) {
	// A crash can leave half a line, which the next event then continues.
	for i := bytes.Index(line[1:], eventStart); i >= 0 && !json.Valid(line); i = bytes.Index(line[1:], eventStart) {
		s.log.DamagedLines++
		line = line[1+i:]
	}
	received, ok := receivedTime(line)
	if !ok {
		s.log.DamagedLines++
		return
	}
	if s.log.Begins.IsZero() || received.Before(s.log.Begins) {
		s.log.Begins = received
	}
	if s.matches.isTooOld(received) || !s.filter.mayMatch(received, line) {
		return
	}
	request, err := decode(line)
	if err != nil {
		s.log.DamagedLines++
		return
	}
	if s.filter.matches(request) {
		request.Peer = s.log.Peer
		s.matches.add(request)
	}
}
