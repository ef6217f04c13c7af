package access

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var oneVolume = sitebackup.Job{Backup: &sitebackup.BackupJob{Volumes: make([]sitebackup.BackupVolume, 1)}}

// fakeNode sends one line in each EventInterval.
type fakeNode struct {
	status int
	lines  string
	hang   bool
}

func (n fakeNode) Send(_ hostapi.Spec, request *http.Request) (*http.Response, error) {
	r, w := io.Pipe()
	go func() {
		for line := range strings.Lines(n.lines) {
			time.Sleep(sitebackup.EventInterval)
			fmt.Fprint(w, line)
		}
		if n.hang {
			<-request.Context().Done()
		}
		w.Close()
	}()
	return &http.Response{StatusCode: max(n.status, http.StatusOK), Body: r}, nil
}

func TestRun_WaitsWhileEventsArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := fakeNode{lines: strings.Repeat(`{"progress":{"bytes":1}}`+"\n", 300) + `{"done":true,"results":[{"outcome":"saved"}]}`}
		var reported int64
		got, err := runNodeJob(t.Context(), node, oneVolume, func(p sitebackup.Progress) { reported += p.Bytes })
		if err != nil || len(got) != 1 || got[0].Outcome != sitebackup.Saved || reported != 300 {
			t.Errorf("got %v (%v) after %d events, want one saved volume after 300", got, err, reported)
		}
	})
}

func TestRun_ReportsFailures(t *testing.T) {
	for want, c := range map[string]struct {
		node fakeNode
		is   error
	}{
		"must run noded":          {fakeNode{status: http.StatusNotFound}, hostapi.ErrUnsupported},
		"has not answered":        {fakeNode{lines: "{}\n", hang: true}, errSilent},
		"did not finish":          {fakeNode{lines: "{}\n"}, nil},
		"end of JSON":             {fakeNode{lines: `{"done":true`}, nil},
		"too long":                {fakeNode{lines: strings.Repeat(" ", maxEventBytes+1)}, nil},
		"0 results for 1 volumes": {fakeNode{lines: `{"done":true}`}, nil},
		"unexpected outcome":      {fakeNode{lines: `{"done":true,"results":[{"outcome":"excluded"}]}`}, nil},
		"no space":                {fakeNode{lines: `{"done":true,"error":"no space","full":true}`}, sitebackup.ErrFull},
		"bad pack":                {fakeNode{lines: `{"done":true,"error":"bad pack","damaged":true}`}, restic.ErrDamaged},
		"x...":                    {fakeNode{lines: `{"done":true,"error":"` + strings.Repeat("x", 2*maxTextBytes) + `"}`}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, err := runNodeJob(t.Context(), c.node, oneVolume, nil)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			for _, sentinel := range []error{hostapi.ErrUnsupported, errSilent, sitebackup.ErrFull, restic.ErrDamaged} {
				if got := errors.Is(err, sentinel); got != (sentinel == c.is) {
					t.Errorf("errors.Is(%q, %q): got %v, want %v", want, sentinel, got, !got)
				}
			}
		})
	}
}

func TestRun_ReportsATooSmallVolume(t *testing.T) {
	_, err := runNodeJob(t.Context(), fakeNode{lines: `{"done":true,"error":"no space","tooSmall":{"inodes":7}}`}, oneVolume, nil)
	if got, ok := errors.AsType[*sitebackup.TooSmallError](err); !ok || got.AtMost.Inodes != 7 {
		t.Errorf("got %#v, want a TooSmallError with the node's numbers", err)
	}
}

func TestRun_EndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := runNodeJob(ctx, fakeNode{hang: true}, oneVolume, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the cancellation", err)
	}
}
