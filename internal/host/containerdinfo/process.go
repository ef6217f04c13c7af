package containerdinfo

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// sandboxOOMScore is the oom_score_adj that containerd gives every sandbox.
const sandboxOOMScore = -998

// process is a running containerd.
type process struct {
	dir string // its directory in /proc
}

// findProcess returns the containerd that listens on a Unix socket, or nil if it cannot be identified.
func findProcess(ctx context.Context, socket string) *process {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return nil
	}
	var peer *unix.Ucred
	if raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }) != nil || err != nil {
		return nil
	}
	p := &process{dir: "/proc/" + strconv.Itoa(int(peer.Pid))}
	if peer.Uid != 0 || p.read("comm") != "containerd" { // evaluateConfig runs the executable as root.
		return nil
	}
	return p
}

// read returns a file of the process, or "" if the process has ended.
func (p *process) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(p.dir, name))
	return strings.TrimSpace(string(text))
}

// list returns the entries of a file that separates them with NUL.
func (p *process) list(name string) []string {
	return strings.FieldsFunc(p.read(name), func(r rune) bool { return r == 0 })
}

func (p *process) cannotSetSandboxOOMScore() bool {
	score, err := strconv.Atoi(p.read("oom_score_adj"))
	if err != nil || score <= sandboxOOMScore {
		return false
	}
	for line := range strings.Lines(p.read("status")) {
		if value, ok := strings.CutPrefix(line, "CapBnd:"); ok {
			capabilities, err := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
			return err == nil && capabilities&(1<<unix.CAP_SYS_RESOURCE) == 0
		}
	}
	return false
}

// configFile returns the configuration file that the process was started with.
func (p *process) configFile() string {
	args := p.list("cmdline")
	for i, arg := range args {
		switch flag, value, inline := strings.Cut(arg, "="); {
		case flag != "--config" && flag != "-config" && flag != "-c":
		case inline:
			return value
		case i+1 < len(args):
			return args[i+1]
		}
	}
	return "/etc/containerd/config.toml"
}

// evaluateConfig returns the configuration of containerd 2 with its imports and defaults. It returns "" if that fails, or
// if the file has changed since the process read it.
func (p *process) evaluateConfig(ctx context.Context, startedAt time.Time) string {
	file := p.configFile()
	if info, err := os.Stat(file); err == nil && info.ModTime().After(startedAt) {
		return ""
	}
	// "migrate" only prints. It translates a version 2 file as the daemon does when it starts.
	out, err := exec.CommandContext(ctx, filepath.Join(p.dir, "exe"), "--config", file, "config", "migrate").Output()
	if err != nil {
		return ""
	}
	return string(out)
}
