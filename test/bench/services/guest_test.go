//go:build system

package services

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	guestRounds  = 5 // The guest is slow, and no other load disturbs its clock.
	guestJobFile = "/bench/job.json"
	// guestResultPrefix precedes the measurements on the guest's console.
	guestResultPrefix = "MEASUREMENTS "
	// guestModules are the kernel modules that the proxies need. The guest cannot load modules on demand.
	guestModules = `crc32c_generic dummy veth nf_conntrack_netlink ip_vs_rr
ip_set_hash_ip ip_set_hash_ipport ip_set_hash_ipportip ip_set_hash_ipportnet ip_set_bitmap_port
nft_chain_nat nft_nat nft_masq nft_ct nft_reject_ipv4 nft_reject_ipv6 nft_fib_inet nft_compat nft_numgen
xt_tcpudp xt_comment xt_conntrack xt_mark xt_MASQUERADE xt_set xt_addrtype ipt_REJECT ip6t_REJECT`
)

// measureInGuest boots Debian's kernel for one job. The guest's clock counts instructions, so neither the load of this
// machine nor the time that QEMU spends on translating code enters the results.
func measureInGuest(t *testing.T, j job) (results measurements) {
	jobFile := filepath.Join(t.TempDir(), "job.json")
	flags := []string{"-bare -virtual-time -mem 1536M -timeout 90m -add", jobFile + ":" + guestJobFile}
	// QEMU counts each byte of a REP MOVSB or REP STOSB as an instruction, which would overstate the cost of copying.
	flags = append(flags, "-append clearcpuid=erms,fsrm -env GODEBUG=cpu.erms=off")
	for _, module := range strings.Fields(guestModules) {
		flags = append(flags, "-module", module)
	}
	tools := []string{"ip"}
	if j.KubeProxy != "" {
		const inGuest = "/usr/bin/kube-proxy"
		flags = append(flags, "-add /etc/protocols -add /usr/lib/x86_64-linux-gnu/xtables -add", j.KubeProxy+":"+inGuest)
		tools = append(append(tools, "ipset"), iptablesPrograms...)
		j.KubeProxy = inGuest
	}
	for _, tool := range tools {
		path, err := exec.LookPath(tool)
		must(t, err)
		flags = append(flags, "-add", path+":/usr/sbin/"+tool)
	}
	encoded, err := json.Marshal(j)
	must(t, err)
	must(t, os.WriteFile(jobFile, encoded, 0o600))
	self, err := os.Executable()
	must(t, err)

	var console bytes.Buffer
	cmd := exec.Command("../../harness/guest/run", self, "-test.v", "-test.run=^TestBench$")
	cmd.Env = append(os.Environ(), "GUEST_FLAGS="+strings.Join(append(flags, os.Getenv("GUEST_FLAGS")), " "))
	cmd.Stdout, cmd.Stderr = io.MultiWriter(&console, t.Output()), os.Stderr
	must(t, cmd.Run())
	_, rest, _ := strings.Cut(console.String(), guestResultPrefix)
	must(t, json.NewDecoder(strings.NewReader(rest)).Decode(&results))
	return results
}

// runGuestJob is the guest's side of measureInGuest.
func runGuestJob(t *testing.T) {
	encoded, err := os.ReadFile(guestJobFile)
	must(t, err)
	// kube-proxy starts thousands of processes. With random addresses, QEMU would translate the code of each one again.
	must(t, os.WriteFile("/proc/sys/kernel/randomize_va_space", []byte("0"), 0))
	var j job
	must(t, json.Unmarshal(encoded, &j))
	encoded, err = json.Marshal(measure(t, j))
	must(t, err)
	fmt.Printf("%s%s\n", guestResultPrefix, encoded)
}
