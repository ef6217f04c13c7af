package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"sync"
)

// visitsHandler serves the example application: a page that keeps the number of its visits in dir.
func visitsHandler(host, dir string) http.Handler {
	counter := &fileCounter{path: filepath.Join(dir, "visits")}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		count, err := counter.increment()
		if err != nil {
			log.Printf("cannot count a visit in %s: %v", counter.path, err)
			http.Error(w, "cannot count this visit: see the pod's log", http.StatusInternalServerError)
			return
		}
		fmt.Fprintf(w, "This is visit %d, served by the pod %s\n", count, host)
	})
	return mux
}

// A fileCounter is a number that is stored in a file. A missing file means zero.
type fileCounter struct {
	mu   sync.Mutex
	path string
}

// increment adds one, replaces the file atomically and returns the new number.
func (c *fileCounter) increment() (count int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored, err := os.ReadFile(c.path)
	if err == nil {
		_, err = fmt.Sscan(string(stored), &count)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	count++
	next, err := os.Create(c.path + ".new")
	if err != nil {
		return 0, err
	}
	_, err = fmt.Fprintln(next, count)
	if err := errors.Join(err, next.Sync(), next.Close()); err != nil {
		return 0, err
	}
	return count, os.Rename(next.Name(), c.path)
}
