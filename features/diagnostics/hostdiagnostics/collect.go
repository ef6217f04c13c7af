package hostdiagnostics

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

const (
	// MaxBytes is the highest limit for the files of one host.
	MaxBytes = 16 << 20
	// Timeout limits a collection. It is below the API server's request timeout of one minute.
	Timeout = 50 * time.Second

	commandTimeout     = 25 * time.Second
	concurrentCommands = 6
)

// File is the result of one command. It can have both partial content and an error.
type File struct {
	// Name is a relative path.
	Name    string `json:"name"`
	Content []byte `json:"content,omitempty"`
	// Truncated is set if a journal lacks its oldest entries, or another file its end.
	Truncated bool   `json:"truncated,omitempty"`
	Error     string `json:"error,omitempty"`
}

// QuotesWorkloads reports whether the file has messages that can quote a workload, and so its secrets.
func (f File) QuotesWorkloads() bool {
	return strings.HasPrefix(f.Name, journalDirectory) || strings.Contains(f.Name, "/status.")
}

// Collect returns this host's files, which have at most maxBytes together. Journals and kernel rules need root.
func Collect(ctx context.Context, maxBytes int) []File {
	redactor := redact.New()
	AddHostCredentials(redactor)
	return collect(ctx, sources, min(maxBytes, MaxBytes), redactor)
}

// AddHostCredentials adds the credentials in this host's readable configuration files to a redactor.
func AddHostCredentials(redactor *redact.Redactor) {
	for _, pattern := range credentialFiles {
		paths, _ := filepath.Glob(pattern) // The patterns are valid.
		for _, path := range paths {
			if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > 1<<20 {
				continue
			}
			if content, err := os.ReadFile(path); err == nil {
				redactor.AddEmbedded(string(content))
			}
		}
	}
}

func collect(ctx context.Context, sources []source, maxBytes int, redactor *redact.Redactor) []File {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	files := make([]File, len(sources))
	var group errgroup.Group
	group.SetLimit(concurrentCommands)
	for i, s := range sources {
		group.Go(func() error {
			files[i] = s.collect(ctx, maxBytes/4, redactor)
			return nil
		})
	}
	_ = group.Wait() // Each file has its own error.
	files = slices.DeleteFunc(files, func(f File) bool { return f.Name == "" })
	shareSpace(files, maxBytes)
	for i, f := range files {
		if strings.HasPrefix(f.Name, journalDirectory) {
			entries := redact.LogEntries(string(f.Content))
			slices.Reverse(entries)
			files[i].Content = []byte(strings.Join(entries, ""))
		}
	}
	return files
}

// collect returns the zero File if an optional program is not installed.
func (s source) collect(ctx context.Context, limit int, redactor *redact.Redactor) File {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	output, truncated, err := s.run(ctx, limit)
	if s.optional && errors.Is(err, exec.ErrNotFound) {
		return File{}
	}
	file := File{Name: s.name, Content: []byte(redactor.KnownValues(s.filter(output))), Truncated: truncated}
	switch {
	case s.isJournal() && output == "" && os.Geteuid() != 0:
		file.Error = "controld may not read the journal: run `controld support-bundle` on this peer to get it"
	case err != nil:
		file.Error = redactor.KnownValues(err.Error())
	}
	return file
}

// shareSpace truncates the largest files to an equal size, so that all files fit in maxBytes. It sorts them by name.
func shareSpace(files []File, maxBytes int) {
	slices.SortFunc(files, func(a, b File) int { return cmp.Compare(len(a.Content), len(b.Content)) })
	for i := range files {
		f := &files[i]
		if share := maxBytes / (len(files) - i); len(f.Content) > share {
			f.Content, f.Truncated = []byte(wholeLines(string(f.Content[:share]))), true
		}
		maxBytes -= len(f.Content)
	}
	slices.SortFunc(files, func(a, b File) int { return cmp.Compare(a.Name, b.Name) })
}
