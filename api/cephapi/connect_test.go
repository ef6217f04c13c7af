package cephapi

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadKeyring_AcceptsOneUserAndQuotesNoKey(t *testing.T) {
	const entry = "[client.tripod]\n\tkey = c2VjcmV0\n\tcaps mon = \"allow *\"\n"
	for content, valid := range map[string]bool{
		entry: true, "\ufeff" + strings.ReplaceAll(entry, "\n", "\r\n"): true,
		"c2VjcmV0\n": false, entry + strings.Replace(entry, "tripod", "admin", 1): false, strings.Replace(entry, "V0", "V0!", 1): false,
	} {
		path := filepath.Join(t.TempDir(), "keyring")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		user, key, err := ReadKeyring(path)
		if valid != (err == nil) || valid && user+" "+key != "tripod c2VjcmV0" || !valid && strings.Contains(err.Error(), "c2VjcmV0") {
			t.Errorf("%q: got %q, %q and the error %v, want valid=%v", content, user, key, err, valid)
		}
	}
}

func TestParseMonitors_RefusesTheUnencryptedPort(t *testing.T) {
	got, err := ParseMonitors([]string{"192.0.2.1", "v2:192.0.2.2:3301/0", "2001:db8::1"})
	if want := "[192.0.2.1:3300 192.0.2.2:3301 [2001:db8::1]:3300]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("got %v and the error %v, want %s", got, err, want)
	}
	if _, err := ParseMonitors([]string{"192.0.2.1:6789"}); err == nil || !strings.Contains(err.Error(), "3300") {
		t.Errorf("got %v, want an error that names the port 3300", err)
	}
}
