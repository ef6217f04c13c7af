package timesync

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestBootCheck_DistrustsOnlyImplausibleClocks(t *testing.T) {
	const built, recorded, day = 1000, 5000, 86400
	for _, c := range []struct {
		name, daemon, lastBoot string
		now                    int
		sets, waits            bool
	}{
		{"ordinary boot", "controld", "earlier", recorded + day, false, false},
		{"dead battery of a node", "noded", "earlier", 0, true, false},
		{"dead battery of a peer", "controld", "earlier", 0, true, true},
		{"corrected in the firmware", "controld", "earlier", built + 1, false, true},
		{"far ahead", "controld", "earlier", recorded + 400*day, false, true},
		{"restart of chrony", "controld", "first", 0, false, false},
	} {
		f := newFakeHost(t)
		for path, at := range map[string]int64{statusFile: recorded, "/usr/bin/" + c.daemon: built} {
			f.put(path, c.lastBoot)
			must(t, os.Chtimes(f.root+path, time.Time{}, time.Unix(at, 0)))
		}
		// The script must never reach the real date command.
		script := strings.NewReplacer("date -s", "echo sets", "date +%s", fmt.Sprint("echo ", c.now), "date", "false", "sleep", "echo waits",
			"/var/", f.root+"/var/", "/usr/", f.root+"/usr/", "/proc/", f.root+"/proc/").Replace(bootCheckScript)
		out, err := exec.Command("sh", "-c", script, "check", c.daemon).CombinedOutput()
		if got := string(out); err != nil || strings.Contains(got, "sets @5000") != c.sets || strings.Contains(got, "waits") != c.waits {
			t.Errorf("%s: got %q (%v), want sets=%v and waits=%v", c.name, got, err, c.sets, c.waits)
		}
	}
}

func TestOrphanStrata_YieldToAPeerThatFollowsASiteServer(t *testing.T) {
	const chronyDefaultLocalStratum, highestStratum = 10, 15
	stratumOf := func(config string) int {
		stratum, err := strconv.Atoi(regexp.MustCompile(`local stratum (\d+)`).FindStringSubmatch(config)[1])
		must(t, err)
		return stratum
	}
	follower, confirmed, unconfirmed := chronyDefaultLocalStratum+1, stratumOf(confirmCommand), stratumOf(orphanConfig)
	if confirmed <= follower || unconfirmed <= confirmed || unconfirmed >= highestStratum {
		t.Errorf("got the strata %d and %d, want them ascending, above %d and below %d", confirmed, unconfirmed, follower, highestStratum)
	}
}
