package sources

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/felixge/httpsnoop"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var pathWildcard = regexp.MustCompile(`\{\w+\}`)

// RecordCommands records the successful requests whose route has a description for the timeline, except dry runs.
func RecordCommands(recorder *timeline.Recorder, peerName string) hostapi.Middleware {
	return func(route hostapi.Handler) http.Handler {
		if route.Timeline == "" || route.Timeline == hostapi.NotRecorded {
			return route
		}
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r, dryRun := peekDryRun(r)
			if httpsnoop.CaptureMetrics(route, w, r).Code/100 != 2 || dryRun {
				return
			}
			value := func(wildcard string) string { return r.PathValue(strings.Trim(wildcard, "{}")) }
			recorder.Record(timeline.KindCommand, "peer "+peerName, pathWildcard.ReplaceAllStringFunc(route.Timeline, value))
		})
	}
}

// peekDryRun reads the field dryRun of a small JSON body. It returns a copy of the request with the whole body.
func peekDryRun(r *http.Request) (*http.Request, bool) {
	body := bufio.NewReaderSize(r.Body, 64<<10)
	start, _ := body.Peek(body.Size()) // The handler reports an incomplete body.
	var options struct{ DryRun bool }
	err := json.Unmarshal(start, &options)
	r = r.WithContext(r.Context())
	r.Body = io.NopCloser(body)
	return r, err == nil && options.DryRun
}
