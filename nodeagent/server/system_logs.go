package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	maxLogQueries   = 4 // at a time
	logQueryTimeout = 30 * time.Second
)

// systemLogs serves the files of the log directory, and log queries. Both need the permission nodes/log.
func (s *Server) systemLogs(w http.ResponseWriter, r *http.Request) {
	if !isLogQuery(r.URL.Query()) {
		http.FileServer(http.Dir(s.cfg.LogDir)).ServeHTTP(w, r)
		return
	}
	out := &countingWriter{writer: w}
	err := s.answerLogQuery(w, r, out)
	if err != nil && out.written > 0 {
		s.log.Warn("node API: a log query failed", "err", err)
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler) // A normal end of the response would pass for the end of the log.
	}
	if err != nil {
		writeError(w, err)
	}
}

func (s *Server) answerLogQuery(w http.ResponseWriter, r *http.Request, out io.Writer) error {
	if !s.cfg.SystemLogQuery {
		return fail(http.StatusBadRequest, "log queries are disabled on this node: set enableSystemLogQuery in noded.yaml or the site file, or run journalctl on the node")
	}
	if r.URL.Path != "" {
		return fail(http.StatusBadRequest, "a log query has no path: use /logs/?query=NAME")
	}
	query, err := parseLogQuery(r.URL.Query())
	if err != nil {
		return err
	}
	select {
	case s.logQueries <- struct{}{}:
		defer func() { <-s.logQueries }()
	default:
		w.Header().Set("Retry-After", "5")
		return fail(http.StatusTooManyRequests, "this node is running %d log queries: try again later", maxLogQueries)
	}
	ctx, cancel := context.WithTimeout(r.Context(), logQueryTimeout)
	defer cancel()
	// A client that stops reading must not keep its turn. The extra time is for the error after a timeout.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(logQueryTimeout + 5*time.Second))
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	return s.copySystemLogs(ctx, query, out)
}

func (s *Server) copySystemLogs(ctx context.Context, query logQuery, out io.Writer) error {
	root, err := os.OpenRoot(s.cfg.LogDir) // Neither a path nor a symbolic link can leave it.
	if err != nil {
		return err
	}
	defer root.Close()
	units, files, err := locateLogs(ctx, root, query)
	if err != nil {
		return err
	}
	if len(files) > 0 && len(query.filters) > 0 {
		return fail(http.StatusBadRequest, "%s is a file, and only the journal can be filtered: give no other parameter than query", files[0])
	}
	if len(units) > 0 {
		args := append([]string{"--utc", "--output=short-precise"}, query.filters...)
		for _, unit := range units {
			args = append(args, "--unit="+unit)
		}
		if err := journalctl(ctx, out, args...); err != nil {
			return err
		}
	}
	for _, name := range files {
		if err := copyLogFile(root, name, out); err != nil {
			return err
		}
	}
	return nil
}

// locateLogs returns the journal's units and the files that answer a query. As in kubelet, a service that the journal
// does not know can have the file NAME, NAME.log or NAME/NAME.log.
func locateLogs(ctx context.Context, root *os.Root, query logQuery) (units, files []string, err error) {
	isFile := func(name string) bool {
		info, err := root.Stat(name)
		return err == nil && info.Mode().IsRegular()
	}
	if len(query.services) == 0 {
		if !isFile(query.file) {
			return nil, nil, fail(http.StatusNotFound, "%q is not a file in %s: /logs/ without a query lists them", query.file, root.Name())
		}
		return nil, []string{query.file}, nil
	}
	for _, name := range query.services {
		if name == "kubelet" || name == "kubelet.service" { // Tools and guides ask for the node agent by this name.
			name = "noded"
		}
		candidates := []string{name, name + ".log", name + "/" + name + ".log"}
		i := slices.IndexFunc(candidates, isFile)
		if i < 0 {
			units = append(units, name)
			continue
		}
		var known strings.Builder
		if err := journalctl(ctx, &known, "--field=_SYSTEMD_UNIT"); err != nil {
			return nil, nil, err
		}
		if slices.Contains(strings.Fields(known.String()), name+".service") {
			units = append(units, name)
		} else {
			files = append(files, candidates[i])
		}
	}
	return units, files, nil
}

func journalctl(ctx context.Context, out io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, "journalctl", append([]string{"--no-pager"}, args...)...)
	var stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &stderr
	err := cmd.Run()
	switch exit, exited := errors.AsType[*exec.ExitError](err); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fail(http.StatusGatewayTimeout, "the log query did not end within %s: narrow it with sinceTime or tailLines", logQueryTimeout)
	case exited && exit.ExitCode() == 1 && stderr.Len() == 0: // No entry matches the pattern.
		return nil
	}
	return fmt.Errorf("journalctl: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
}

func copyLogFile(root *os.Root, name string, out io.Writer) error {
	file, err := root.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.Copy(out, file)
	return err
}

type countingWriter struct {
	writer  io.Writer
	written int
}

func (c *countingWriter) Write(p []byte) (int, error) {
	c.written += len(p)
	return c.writer.Write(p)
}
