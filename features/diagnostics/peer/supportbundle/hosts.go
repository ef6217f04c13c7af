package supportbundle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/sync/semaphore"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// bytesInFlight bounds memory. Each host counts as at least 1 MiB, which also bounds the connections.
	bytesInFlight   = 128 << 20
	maxFilesPerHost = 100
)

// validFileName keeps a host from writing outside its own directory.
var validFileName = regexp.MustCompile(`^[a-z]{1,20}/[a-z][a-z0-9.-]{0,40}$`)

// addHosts collects the targets' files concurrently, and returns the number of targets that it got no files from.
func (c *collector) addHosts(ctx context.Context, targets []target) (missing int) {
	var mu sync.Mutex
	done := 0
	finish := func(t target, err error) {
		mu.Lock()
		defer mu.Unlock()
		done++
		outcome := "collected"
		if err != nil {
			missing++
			outcome = err.Error()
			c.index.add(stateMissing, "hosts/"+t.name, outcome)
		}
		if !errors.Is(ctx.Err(), context.Canceled) {
			c.progress("[%d/%d] %s: %s", done, len(targets), t.name, printable(c.redactor, outcome))
		}
	}
	memory := semaphore.NewWeighted(bytesInFlight)
	var wg sync.WaitGroup
	for _, t := range targets {
		weight := int64(max(t.maxBytes, 1<<20))
		switch {
		case t.maxBytes == 0:
			finish(t, errors.New(reasonSizeLimit+": raise --max-size, or use --node"))
		case memory.Acquire(ctx, weight) != nil:
			finish(t, errors.New("the time limit was reached: raise --timeout, or use --node"))
		default:
			wg.Go(func() {
				defer memory.Release(weight)
				finish(t, c.addHost(ctx, t))
			})
		}
	}
	wg.Wait()
	return missing
}

func (c *collector) addHost(ctx context.Context, t target) error {
	if t.local {
		files := c.CollectLocal(ctx, t.maxBytes)
		c.addHostFiles(t, files)
		return checkHasContent(files)
	}
	var failures []string
	for _, endpoint := range t.endpoints {
		files, err := c.fetch(ctx, endpoint, t.maxBytes)
		if err == nil {
			c.addHostFiles(t, files)
			return checkHasContent(files)
		}
		failures = append(failures, fmt.Sprintf("as a %s, %v", endpoint.Role, err))
	}
	return errors.New(strings.Join(failures, "; "))
}

// checkHasContent fails if a host has answered, but could collect none of its files.
func checkHasContent(files []hostdiagnostics.File) error {
	if !slices.ContainsFunc(files, func(f hostdiagnostics.File) bool { return f.Error == "" || len(f.Content) > 0 }) {
		return errors.New("the host could collect none of its files")
	}
	return nil
}

// fetch requests a host's files. It does not trust the host to keep to the limits.
func (c *collector) fetch(ctx context.Context, host hostclient.Host, maxBytes int) ([]hostdiagnostics.File, error) {
	ctx, cancel := context.WithTimeout(ctx, hostdiagnostics.Timeout+20*time.Second)
	defer cancel()
	route := hostdiagnostics.NodeRoute
	if host.Role == hostclient.RolePeer {
		route = hostdiagnostics.PeerRoute
	}
	response, err := hostapi.Open(ctx, c.Target(host), route, hostdiagnostics.Request{MaxBytes: maxBytes})
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var body struct { // This is hostdiagnostics.Response with an array, so that the decoder drops excess files.
		Files [maxFilesPerHost]*hostdiagnostics.File `json:"files"`
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, 2*int64(maxBytes))).Decode(&body); err != nil {
		return nil, fmt.Errorf("the response is incomplete or too large: %w", err)
	}
	var files []hostdiagnostics.File
	for _, f := range body.Files {
		if f == nil {
			break
		}
		if maxBytes -= len(f.Content); maxBytes < 0 || !validFileName.MatchString(f.Name) {
			return nil, errors.New("the response is too large or has an invalid file name")
		}
		files = append(files, *f)
	}
	return files, nil
}

func (c *collector) addHostFiles(t target, files []hostdiagnostics.File) {
	for _, f := range files {
		path := "hosts/" + t.name + "/" + f.Name
		switch {
		case c.withholdFreeText && f.QuotesWorkloads():
			c.index.add(stateWithheld, path, reasonWithheld)
			continue
		case f.Error != "":
			c.index.add(stateMissing, path, f.Error)
		case f.Truncated:
			c.index.add(stateTruncated, path, reasonSizeLimit)
		}
		if f.Error == "" || len(f.Content) > 0 {
			c.addFile(path, c.redactFile(f.Content))
		}
	}
}

// redactFile also replaces control characters, so that the file is safe to print on a terminal.
func (c *collector) redactFile(content []byte) []byte {
	if redacted, err := c.redactor.JSON(content); err == nil {
		return redacted
	}
	return []byte(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return ' '
		}
		return r
	}, c.redactor.Log(string(content))))
}
