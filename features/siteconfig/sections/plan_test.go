package sections_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections/sectionstest"
)

func parse(t *testing.T, text string) (s sections.Sections) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(text), &s); err != nil {
		t.Fatal(err)
	}
	return s
}

const withCeph = "storage: {ceph: {monitors: [a, b, c], disks: {a: [{device: /dev/sdb}]}}}"

func TestValidate_NamesTheKey(t *testing.T) {
	for text, key := range map[string]string{
		"network: {virtualIP: api}":                                           "network.virtualIP",
		"network: {podCIDRs: []}":                                             "network.podCIDRs",
		"network: {podCIDRs: [10.0.0.0/8, 11.0.0.0/8]}":                       "network.podCIDRs",
		"network: {podCIDRs: [10.0.0.0/8], serviceCIDRs: ['fd00::/112']}":     "network.serviceCIDRs",
		"network: {nodePortRange: 2-1}":                                       "network.nodePortRange",
		"network: {apiNames: ['*.example.com']}":                              "network.apiNames",
		"security: {profile: strict}":                                         "security.profile",
		"security: {tlsMinVersion: '1.1'}":                                    "security.tlsMinVersion",
		"addressPools: {Office: {addresses: [192.0.2.7]}}":                    "addressPools.Office",
		"addressPools: {a: {}}":                                               "addressPools.a.addresses",
		"addressPools: {a: {addresses: [192.0.2.7], announce: [L2]}}":         "addressPools.a.announce",
		"addressPools: {a: {addresses: [192.0.2.7], bgp: {peers: [r]}}}":      "addressPools.a.bgp",
		"dns: {upstreams: [ns.example.com]}":                                  "dns.upstreams",
		"dns: {hosts: {nas: []}}":                                             "dns.hosts",
		"fencing: {maxFenced: 101%}":                                          "fencing.maxFenced",
		"fencing: {leaseTime: 1s}":                                            "fencing.leaseTime",
		"storage: {ceph: {monitors: [a.x, a.y, b]}}":                          "storage.ceph.monitors",
		"storage: {ceph: {disks: {a: [{device: sdb}]}}}":                      "storage.ceph.disks.a",
		"storage: {ceph: {disks: {a: [{device: /b}, {device: //b}]}}}":        "storage.ceph.disks.a",
		"storage: {ceph: {disks: {a: [{device: /b, memory: '4'}]}}}":          "storage.ceph.disks.a",
		"storage: {ceph: {}, externalCeph: {}}":                               "storage.externalCeph",
		"storage: {externalCeph: {monitors: ['192.0.2.1:6789'], keyring: k}}": "storage.externalCeph.monitors",
	} {
		if err := parse(t, text).Validate(); err == nil || !strings.HasPrefix(err.Error(), key+": ") {
			t.Errorf("%s: got %v, want an error about %s", text, err, key)
		}
	}
}

func TestPlan_RefusesWhatCannotChange(t *testing.T) {
	site := sectionstest.New(nodes...)
	mustApply(t, site, parse(t, withCeph))
	for text, want := range map[string]string{
		"network: {virtualIP: 192.0.2.11}":                                 "controld readdress 192.0.2.10=192.0.2.11",
		"network: {virtualIP: none}":                                       "write 192.0.2.10",
		"network: {nodePortRange: 20000-32767}":                            "write 30000-32767",
		"network: {podCIDRs: [10.244.0.0/17]}":                             "does not contain the current pod network",
		"network: {podCIDRs: ['fd00::/48']}":                               "cannot be removed",
		"network: {podCIDRs: [10.244.0.0/16, 'fd00::/48']}":                "write both keys",
		"network: {serviceCIDRs: [10.0.0.0/24]}":                           "ServiceCIDR object",
		"storage: {ceph: {monitors: [a, b, replaced]}}":                    "monitors run on a, b, c",
		"security: {profile: legacy}":                                      "only a restore",
		"security: {serviceAccountAlgorithm: RS256}":                       "controld certificates rotate",
		"storage: {ceph: {disks: {a: [{device: /dev/sdb, memory: 1Gi}]}}}": "write 4Gi",
		"storage: {externalCeph: {monitors: [192.0.2.1], keyring: none}}":  "storage.externalCeph.keyring: ",
	} {
		plan, err := sections.Plan(t.Context(), site, parse(t, text+"\ndns: {upstreams: [192.0.2.53]}"), t.TempDir())
		if err == nil || !strings.Contains(err.Error(), want) || len(plan.Steps) > 0 {
			t.Errorf("%s: got %v and %d steps, want only an error with %q", text, err, len(plan.Steps), want)
		}
	}
}

func TestPlan_HardensALegacySiteOnlyIfTheFileNamesAProfile(t *testing.T) {
	site := sectionstest.New()
	site.Security = security.Settings{}
	if plan := mustApply(t, site, export(t, site)); plan.Drift() {
		t.Errorf("got %+v for the site's export, want no drift", plan)
	}
	if _, err := sections.Plan(t.Context(), site, parse(t, "security: {tlsMinVersion: '1.3'}"), ""); err == nil {
		t.Error("got no error for a TLS version without a profile, want one")
	}
}

func TestPlan_NotesWhatAFileNeverRemoves(t *testing.T) {
	site := sectionstest.New(nodes...)
	mustApply(t, site, parse(t, withCeph))
	site.Pools["office"] = sections.PoolState{}
	for text, command := range map[string]string{
		"storage: {}":                  "controld storage disconnect",
		"storage: {ceph: {disks: {}}}": "controld storage disk remove 0",
		"addressPools: {}":             "kubectl delete addresspool office",
	} {
		if plan := mustApply(t, site, parse(t, text)); plan.Drift() || len(plan.Notes) != 1 || !strings.Contains(plan.Notes[0], command) {
			t.Errorf("%s: got %+v, want only a note with %q", text, plan, command)
		}
	}
}

func TestCheck_RefusesADiskWithDataBeforeAnyChange(t *testing.T) {
	site := sectionstest.New(nodes...)
	mustApply(t, site, parse(t, withCeph))
	site.UsedDisks["a /dev/disk/by-id/x"], site.Changes = true, nil
	_, err := apply(t.Context(), site, parse(t, "dns: {upstreams: [192.0.2.53]}\nstorage: {ceph: {disks: {a: [{device: /dev/disk/by-id/x}]}}}"), "")
	if err == nil || !strings.Contains(err.Error(), "already uses /dev/sdb") || len(site.Changes) > 0 {
		t.Errorf("got %v and the changes %v, want only an error that names the disk in use", err, site.Changes)
	}
}

func TestExportAndPlan_FailWithoutAnAnswer(t *testing.T) {
	site := sectionstest.New()
	var paths []string
	site.Fault = func(r *http.Request, _ bool) error { paths = append(paths, r.URL.Path); return nil }
	want := export(t, site)
	for _, path := range paths {
		site.Fault = func(r *http.Request, _ bool) error {
			return map[string]error{path: errors.New("no answer")}[r.URL.Path]
		}
		_, _, exportErr := sections.Export(t.Context(), site)
		if _, err := sections.Plan(t.Context(), site, want, ""); err == nil || exportErr == nil {
			t.Errorf("without %s: got %v and %v, want two errors", path, exportErr, err)
		}
	}
}

func TestExternalCeph_KeepsItsKeyInAFile(t *testing.T) {
	site, dir := sectionstest.New(), t.TempDir()
	want := parse(t, "storage: {externalCeph: {monitors: ['192.0.2.1:3300'], keyring: secrets/ceph.keyring, pool: kube}}")
	if err := os.Mkdir(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"c2VjcmV0", "b3RoZXIh"} {
		keyring := "[client.tripod]\n\tkey = " + key + "\n"
		if err := os.WriteFile(filepath.Join(dir, sections.KeyringFile), []byte(keyring), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, steps := range []int{1, 0} {
			if plan, err := apply(t.Context(), site, want, dir); err != nil || len(plan.Steps) != steps || strings.Contains(fmt.Sprint(plan), key) {
				t.Fatalf("got %+v and %v, want %d steps without the key", plan, err, steps)
			}
		}
		got, files, err := sections.Export(t.Context(), site)
		if err != nil || !reflect.DeepEqual(got.Storage, want.Storage) || string(files[sections.KeyringFile]) != keyring {
			t.Errorf("got %+v, %q and %v, want the file's connection and keyring", got.Storage.ExternalCeph, files, err)
		}
	}
	if plan, err := apply(t.Context(), site, want, t.TempDir()); err != nil || plan.Drift() || len(plan.Notes) != 1 {
		t.Errorf("got %+v and %v without the exported keyring, want only a note", plan, err)
	}
}

func TestRemaining_YieldsToTheOperator(t *testing.T) {
	abc, bcd, disk := nodes[:3], nodes[1:], cephapi.AddDiskRequest{Node: "a", Device: "/dev/sdb"}
	disks, added := []cephapi.AddDiskRequest{disk}, []cephapi.AddedDisk{{AddDiskRequest: disk}}
	for name, c := range map[string]struct {
		fsid         string
		have         cephapi.Layout
		monitors     bool
		disksRemains bool
	}{
		"nothing has happened":       {monitors: true, disksRemains: true},
		"the setup has failed":       {have: cephapi.Layout{FSID: "x", Monitors: abc, Unfinished: true}, monitors: true, disksRemains: true},
		"the setup is done":          {have: cephapi.Layout{FSID: "x", Monitors: abc}, disksRemains: true},
		"other monitors are chosen":  {have: cephapi.Layout{Enabling: bcd}, disksRemains: true},
		"other monitors have failed": {have: cephapi.Layout{FSID: "x", Monitors: bcd, Unfinished: true}, disksRemains: true},
		"other monitors run":         {have: cephapi.Layout{FSID: "x", Monitors: bcd}, disksRemains: true},
		"the disk is being added":    {have: cephapi.Layout{FSID: "x", Monitors: abc, Disks: added, Adding: disks}, disksRemains: true},
		"the disk is added":          {have: cephapi.Layout{FSID: "x", Monitors: abc, Disks: added}},
		"another Ceph is connected":  {have: cephapi.Layout{FSID: "y", Connection: &cephapi.ConnectRequest{}}},
		"Ceph is disconnected":       {fsid: "x"},
	} {
		got := sections.Deferred{FSID: c.fsid, Monitors: abc, Disks: disks}.Remaining(c.have)
		if slices.Equal(got.Monitors, abc) != c.monitors || slices.Equal(got.Disks, disks) != c.disksRemains {
			t.Errorf("%s: got %+v, want monitors=%t and disks=%t", name, got, c.monitors, c.disksRemains)
		}
	}
}

func TestPlan_WarnsOfAPoolWithUsedAddresses(t *testing.T) {
	for addresses, want := range map[string]string{"192.0.2.8/29": "the virtual IP", "192.0.2.1": "peer a", "192.0.2.2-192.0.2.5": "node b", "192.0.2.100": ""} {
		site := sectionstest.New()
		site.Status = peer.Status{Peers: []peer.PeerStatus{{Name: "a", Address: "192.0.2.1:2380"}}, Nodes: []peer.NodeStatus{{Name: "b", Address: "192.0.2.2"}}}
		got := strings.Join(mustApply(t, site, parse(t, "addressPools: {p: {addresses: ["+addresses+"]}}")).Warnings, "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", addresses, got, want)
		}
	}
}

func TestPlan_NamesTheEntriesThatItRemoves(t *testing.T) {
	site := sectionstest.New()
	for _, c := range []struct {
		text string
		want []string
	}{
		{text: "dns: {hosts: {a.example: [192.0.2.1]}, stubDomains: {s.example: [192.0.2.2]}}\nnetwork: {apiNames: [api.example]}"},
		{text: "dns: {hosts: {b.example: [192.0.2.1]}}", want: []string{"the DNS host a.example"}},
		{text: "dns: {stubDomains: {}}\nnetwork: {apiNames: []}", want: []string{"the stub domain s.example", "the API name api.example"}},
	} {
		var got []string
		for _, step := range mustApply(t, site, parse(t, c.text)).Steps {
			got = append(got, step.Removes...)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.text, got, c.want)
		}
	}
}
