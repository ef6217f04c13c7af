package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// newSettingsDaemon stores settings, and has nothing in the other sections.
func newSettingsDaemon() *fakeDaemon {
	var mu sync.Mutex
	var site siteconfig.Site
	mux := hostapi.NewMux(hostapi.AdminSocket, []hostapi.Handler{
		hostapi.Handle(siteconfig.SettingsRoute, hostapi.NoRequest(func(context.Context) (siteconfig.Site, error) {
			mu.Lock()
			defer mu.Unlock()
			return site, nil
		})),
		hostapi.Handle(siteconfig.ChangeRoute, func(ctx context.Context, changes siteconfig.Settings) (siteconfig.Change, error) {
			mu.Lock()
			defer mu.Unlock()
			if _, isSet := changes["featureGates"]; isSet {
				return siteconfig.Change{}, errors.New("featureGates: no such gate")
			}
			if !hostapi.IsDryRun(ctx) {
				site.Settings = site.Settings.With(changes)
			}
			return siteconfig.Change{}, nil
		}),
	})
	return &fakeDaemon{handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, siteconfig.SettingsRoute.Path) {
			mux.ServeHTTP(w, r)
			return
		}
		fmt.Fprint(w, "null")
	})}
}

func writeSiteFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "site.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestConfigApply_EndsTheDrift(t *testing.T) {
	daemon, file := newSettingsDaemon(), writeSiteFile(t, "backupKeep: 3\n")
	for _, step := range []struct {
		line     string
		wantExit int
		want     string
	}{
		{line: "diff " + file, wantExit: cli.ExitDegraded, want: "backupKeep: change from 7 to 3\n"},
		{line: "apply --dry-run -o json " + file, want: `"changed": true`},
		{line: "diff -o json " + file, wantExit: cli.ExitDegraded, want: `"drift": true`},
		{line: "apply " + file, want: "backupKeep: change from 7 to 3\nThe file is applied.\n"},
		{line: "diff " + file, want: "The site matches the file.\n"},
		{line: "apply -o json --timeout 1m " + file, want: `"changed": false`},
		{line: "export", want: "\nbackupKeep: 3\n"},
		{line: "schema", want: `"backupKeep"`},
	} {
		got, exit := daemon.run(t, "config "+step.line, ""), 0
		if got.Err != nil {
			exit = exitCode(got.Err)
		}
		if exit != step.wantExit || !strings.Contains(got.Stdout, step.want) || strings.Contains(step.line, "-o json") && !json.Valid([]byte(got.Stdout)) {
			t.Fatalf("got %+v, want %+v", got, step)
		}
	}
}

func TestConfigApply_WrongFileChangesNothing(t *testing.T) {
	for _, line := range []string{"snapshotKeep: 0", "featureGates: {A: true}"} {
		daemon, file := newSettingsDaemon(), writeSiteFile(t, "backupKeep: 3\n"+line)
		got := daemon.run(t, "config apply --yes "+file, "")
		if got.Err == nil || !strings.HasPrefix(got.Err.Error(), file+":2: ") || exitCode(got.Err) != cli.ExitFailed || daemon.changed.Load() {
			t.Errorf("%s: got %+v, want an error with the line, and no change", line, got)
		}
	}
}

// initOptions returns what init makes of a site file and further flags.
func initOptions(t *testing.T, file, arguments string) (enroll.InitOptions, error) {
	var f clusterFlags
	c := &cobra.Command{}
	f.register(c)
	if err := c.ParseFlags(strings.Fields("--from " + file + " " + arguments)); err != nil {
		t.Fatal(err)
	}
	config := writeSiteFile(t, "stateDir: "+t.TempDir())
	o, _, err := f.options(c, &flags{config: config})
	o.Config = peer.Config{}
	return o, err
}

func TestInitFrom_TakesTheValuesOfTheCreation(t *testing.T) {
	file := writeSiteFile(t, `network:
  virtualIP: 192.0.2.10
  podCIDRs: [10.8.0.0/16]
  nodePortRange: 20000-21000
  apiNames: [api.example.com]
security:
  profile: cis
  serviceAccountAlgorithm: RS256
addressPools: {}
`)
	want := enroll.InitOptions{
		Cluster:  peer.Cluster{ClusterCIDR: "10.8.0.0/16", NodePortRange: "20000-21000"},
		Security: enroll.SecurityOptions{Profile: "cis"},
		PKI:      enroll.PKIOptions{APINames: []string{"api.example.com"}, TokenAlgorithm: "RS256"},
	}
	for arguments, vip := range map[string]string{"": "192.0.2.10", "--profile cis --vip 192.0.2.20": "192.0.2.20", "--vip none": ""} {
		want.Cluster.VIP = vip
		if got, err := initOptions(t, file, arguments); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v and %v, want %+v", arguments, got, err, want)
		}
	}
	for arguments, line := range map[string]int{
		"--dual-stack": 1, "--cluster-cidr 10.9.0.0/16": 3, "--node-ports 30000-32767": 4, "--api-name b.example.com": 5, "--profile standard": 7,
		"--load-balancer-addresses 192.0.2.30": 9,
	} {
		_, err := initOptions(t, file, arguments)
		if got := fmt.Sprint(err); !strings.HasPrefix(got, fmt.Sprintf("%s:%d: ", file, line)) || !strings.Contains(got, strings.Fields(arguments)[0]) {
			t.Errorf("%s: got %v, want the flag and line %d", arguments, err, line)
		}
	}
}

func TestInitFrom_ChecksTheContentsOfNamedFiles(t *testing.T) {
	named := writeSiteFile(t, "apiVersion: v1\nkind: Wrong\n")
	for _, key := range []string{"auditPolicy", "auditWebhook", "authenticationConfig", "authorizationConfig", "admissionConfig", "schedulerConfig"} {
		file := writeSiteFile(t, "backupKeep: 3\n"+key+": "+named)
		_, err := initOptions(t, file, "")
		if !strings.HasPrefix(fmt.Sprint(err), file+":2: ") || strings.Contains(err.Error(), "files/") {
			t.Errorf("%s: got %v, want its line, and no path of a copy", key, err)
		}
		t.Log(err)
	}
}
