package restic

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

// listedFile is a match of `restic find`. Path is relative to the snapshot's root.
type listedFile struct {
	Path   string `json:"path"`
	Type   string `json:"type"`
	Device uint64 `json:"device_id"`
	Inode  uint64 `json:"inode"`
	Links  uint64 `json:"links"`
}

var errListsDiffer = errors.New("restic ls and restic find have listed different files")

// list visits the files and directories of a snapshot that is not empty. It combines two lists, because restic's JSON replaces
// each byte that is not UTF-8 with U+FFFD, and its text does not quote line breaks.
func (r Repository) list(ctx context.Context, snapshot string, visit func(listedFile)) error {
	work, err := workdir.New(r.TempDir, workDirPrefix)
	if err != nil {
		return fmt.Errorf("create a directory for restic: %w", err)
	}
	defer workdir.Remove(work)
	text, err := r.runToFile(ctx, filepath.Join(work.Name(), "text"), "ls", "--json=false", "--quiet", snapshot)
	if err != nil {
		return err
	}
	defer text.Close()
	matches, err := r.runToFile(ctx, filepath.Join(work.Name(), "json"), "find", "--snapshot="+snapshot, "*")
	if err != nil {
		return err
	}
	defer matches.Close()

	lines, decoder := bufio.NewReader(text), json.NewDecoder(matches)
	for _, want := range []json.Token{json.Delim('['), json.Delim('{'), "matches", json.Delim('[')} {
		if token, err := decoder.Token(); err != nil || token != want {
			return fmt.Errorf("the output of restic find has %v instead of %v", token, want)
		}
	}
	for decoder.More() {
		var file listedFile
		if err := decoder.Decode(&file); err != nil {
			return fmt.Errorf("decode the output of restic find: %w", err)
		}
		line, err := readOriginal(lines, file.Path+"\n")
		if err != nil {
			return err
		}
		file.Path = strings.TrimSuffix(strings.TrimPrefix(line, "/"), "\n")
		visit(file)
	}
	if _, err := lines.ReadByte(); !errors.Is(err, io.EOF) {
		return errListsDiffer
	}
	return nil
}

// runToFile runs a read-only command, and returns a new file with its output, ready for reading.
func (r Repository) runToFile(ctx context.Context, path string, args ...string) (*os.File, error) {
	file, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if err := r.run(ctx, command{args: append(args, "--no-lock"), stdout: file}); err != nil {
		return nil, err
	}
	return os.Open(path)
}

// readOriginal reads the bytes that a JSON encoder has turned into encoded.
func readOriginal(r *bufio.Reader, encoded string) (string, error) {
	var original strings.Builder
	for _, want := range encoded {
		next, err := r.Peek(utf8.UTFMax)
		if err != nil && !errors.Is(err, io.EOF) {
			return "", err
		}
		got, size := utf8.DecodeRune(next)
		if got != want || size == 0 {
			return "", errListsDiffer
		}
		original.Write(next[:size])
		if _, err := r.Discard(size); err != nil {
			return "", err
		}
	}
	return original.String(), nil
}
