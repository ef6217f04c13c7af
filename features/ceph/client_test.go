package ceph

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
)

func TestClient_HidesItsKey(t *testing.T) {
	const key = "AQBvaBFZAAAAABAA9VHgwCg3rWn8fMaX8KL01A=="
	access := Access{Client: Client{User: "admin", Key: key}}
	var text strings.Builder
	fmt.Fprintf(&text, "%v %#v %s %q", access, access, access.Key, access.Options())
	slog.New(slog.NewJSONHandler(&text, nil)).Info("granted", "access", access, "key", access.Key)
	if strings.Contains(text.String(), key) {
		t.Errorf("got the key in %s", text.String())
	}
}

func TestRun_OmitsTheOutputFromErrors(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/ceph", []byte("#!/bin/sh\necho key = secret; echo interrupted >&2; exit 4\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if _, err := (Client{}).Attachments(t.Context()); err == nil || !strings.HasSuffix(err.Error(), "ceph: interrupted") {
		t.Errorf("got %v, want only the program's error message", err)
	}
}

func TestOptions_NameEveryMonitor(t *testing.T) {
	c := Client{Monitors: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:3300"), netip.MustParseAddrPort("[2001:db8::2]:3301")}}
	if want := "--mon-host=v2:192.0.2.1:3300,v2:[2001:db8::2]:3301"; !slices.Contains(c.Options(), want) {
		t.Errorf("got %q, want %s", c.Options(), want)
	}
}

func TestIsClientAddress_NeedsANonce(t *testing.T) {
	for address, want := range map[string]bool{
		"192.0.2.1:0/3710147553": true, "[2001:db8::2]:0/1": true,
		"192.0.2.1:0/0": false, "192.0.2.1:6800/1": false, "192.0.2.1": false, "192.0.2.1:0": false, "192.0.2.0/24": false, "--help": false, "": false,
	} {
		if got := isClientAddress(address); got != want {
			t.Errorf("%q: got %v, want %v", address, got, want)
		}
	}
}

func TestRevoke_IsNotStoppedByARecordThatCephSpellsDifferently(t *testing.T) {
	for _, address := range []string{
		"192.0.2.1:0/01", "192.0.2.1:00/1", "[2001:DB8::2]:0/1", "[2001:db8:0::2]:0/1", "[fe80::2%eth0]:0/1", "[::c000:201]:0/1",
	} {
		fakeprogram.Install(t, "ceph", `
*"auth ls"*) echo '{"auth_dump": [{"entity": "client.tripod.v.one.a"}]}';;
*"dump tripod/clients/"*) echo '{"tripod/clients/v.one.a/`+address+`": "", "tripod/clients/v.one.a/[::1]:0/2": ""}';;
*"osd dump"*) echo '{"blocklist": {"[::1]:0/2": "2100-01-02T03:04:05.678901+0000"}}';;`)
		blocked, err := Client{}.revoke(t.Context(), "v", AnyAttachment)
		if err != nil || !slices.Equal(blocked, []string{"[::1]:0/2"}) {
			t.Errorf("%s: got the blocked clients %q and error %v, want only the other client", address, blocked, err)
		}
	}
}

func TestVolumes_RefuseInvalidInputBeforeRunningAProgram(t *testing.T) {
	t.Setenv("PATH", "")
	ctx := t.Context()
	for _, v := range []Volumes{BlockPool{Name: "pool"}, FileSystem{Name: "fs"}} {
		errs := []error{v.Create(ctx, "a", 0, nil), Client{}.Release(ctx, Attachment{"a", "1", `n", allow *`}, true)}
		for _, name := range []string{"", "-f", "a.b", "a/b", "a@b", "a b", "A", strings.Repeat("a", 64)} {
			_, sizeErr := v.Size(ctx, name)
			_, grantErr := v.Grant(ctx, Attachment{name, "1", "node"})
			errs = append(errs, sizeErr, grantErr, v.Create(ctx, name, 1, nil), v.Expand(ctx, name, 1), v.Delete(ctx, name), v.Revoke(ctx, name, nil),
				Client{}.Release(ctx, Attachment{"a", name, "node"}, true),
				v.CreateSnapshot(ctx, Snapshot{name, "s"}), v.CreateSnapshot(ctx, Snapshot{"a", name}), v.DeleteSnapshot(ctx, Snapshot{"a", name}))
		}
		for i, err := range errs {
			if err == nil || !strings.Contains(err.Error(), "invalid") {
				t.Errorf("%T, call %d: got %v, want an error about invalid input", v, i, err)
			}
		}
	}
}
