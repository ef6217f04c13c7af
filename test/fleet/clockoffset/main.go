// Command clockoffset runs in a fleet host, and gives the daemons there an offset wall clock. See Fleet.SetClockOffset.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/vdsoclock"
)

// scanInterval is shorter than the initialization of a daemon, so that the daemon does no work with the true time.
const scanInterval = 20 * time.Millisecond

var (
	units    = []string{"controld", "noded", "noded-fencing", "containerd"}
	programs = []string{"controld", "noded", "containerd", "containerd-shim-runc-v2"}
)

func main() {
	offset := flag.Duration("offset", 0, "how far the clock is ahead")
	watch := flag.Bool("watch", false, "keep running, and patch each daemon that starts")
	flag.Parse()
	for patched := map[int]bool{}; ; time.Sleep(scanInterval) {
		current := map[int]bool{}
		for _, pid := range unitProcesses() {
			if current[pid] = patched[pid]; patched[pid] || !isDaemon(pid) {
				continue
			}
			err := vdsoclock.PatchRunning(pid, *offset)
			if err != nil && isDaemon(pid) {
				log.Fatalf("offset the clock of process %d: %v", pid, err)
			}
			current[pid] = err == nil
		}
		if patched = current; !*watch {
			return
		}
	}
}

func unitProcesses() (pids []int) {
	for _, hierarchy := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/systemd"} {
		for _, unit := range units {
			list, _ := os.ReadFile(hierarchy + "/system.slice/" + unit + ".service/cgroup.procs") // A stopped unit has no cgroup.
			for field := range strings.FieldsSeq(string(list)) {
				if pid, err := strconv.Atoi(field); err == nil && pid > 0 {
					pids = append(pids, pid)
				}
			}
		}
	}
	return pids
}

func isDaemon(pid int) bool {
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return err == nil && slices.Contains(programs, filepath.Base(strings.TrimSuffix(path, " (deleted)")))
}
