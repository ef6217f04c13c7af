package noded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/security"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestStartupSecurity_PrefersPeerThenSavedCopy(t *testing.T) {
	const cis = `{"format":1,"profile":"cis"}`
	for name, tc := range map[string]struct {
		file   string
		status int
		want   security.Profile
		fails  bool
	}{
		"hardened while the node was down": {status: http.StatusOK, want: security.CIS},
		"peer of an earlier release":       {status: http.StatusForbidden},
		"role was deleted":                 {file: cis, status: http.StatusForbidden, want: security.CIS},
		"no quorum":                        {file: cis, status: http.StatusServiceUnavailable, want: security.CIS},
		"damaged copy":                     {file: "{", status: http.StatusOK, want: security.CIS},
		"damaged copy and no quorum":       {file: "{", status: http.StatusServiceUnavailable, fails: true},
	} {
		dir := t.TempDir()
		if tc.file != "" {
			if err := os.WriteFile(filepath.Join(dir, security.FileName), []byte(tc.file), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		client, err := kubernetes.NewForConfigAndClient(&rest.Config{Host: "http://peer"}, &http.Client{Transport: handlerTransport(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(tc.status)
			fmt.Fprint(w, cis)
		})})
		if err != nil {
			t.Fatal(err)
		}
		got, err := startupSecurity(dir, client.CoreV1().RESTClient(), slog.New(slog.DiscardHandler))
		if saved, _ := security.Load(dir); (err != nil) != tc.fails || got.Profile != tc.want || saved != got {
			t.Errorf("%s: got %q, saved %q, error %v; want %+v", name, got, saved, err, tc)
		}
	}
}

func TestWithSecurityProfile_KeepsConfiguredPIDLimit(t *testing.T) {
	for _, tc := range []struct {
		profile          security.Profile
		configured, want int
	}{{security.Standard, -1, -1}, {security.CIS, -1, security.PodPIDLimit}, {security.CIS, 0, 0}, {security.CIS, 9000, 9000}} {
		got := withSecurityProfile(config.Config{PodPidsLimit: tc.configured}, security.Settings{Profile: tc.profile})
		if got.PodPidsLimit != tc.want || got.SeccompDefault != (tc.profile == security.CIS) {
			t.Errorf("got the limit %d and seccompDefault %t, want %+v", got.PodPidsLimit, got.SeccompDefault, tc)
		}
	}
}

func TestPollWithRetries_OnlyTheFirstFailureShortensALongInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for interval, want := range map[time.Duration][]int{
			15 * time.Second: {1, 2, 4, 8, 15, 15, 15, 15, 15, 15, 15, 15},
			5 * time.Minute:  {1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 30, 300},
		} {
			var got []int
			last := time.Now()
			err := pollWithRetries(t.Context(), func() time.Duration { return interval }, func(context.Context) (bool, error) {
				got, last = append(got, int(time.Since(last)/time.Second)), time.Now()
				if len(got) == len(want) {
					return false, errRestart
				}
				return len(got) >= 10, nil
			})
			if !errors.Is(err, errRestart) || !slices.Equal(got, want) {
				t.Errorf("got pauses of %v seconds and the error %v, want %v and a restart", got, err, want)
			}
		}
	})
}
