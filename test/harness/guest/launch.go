package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// job is what the launcher leaves for init in the initramfs.
type job struct {
	Programs []string // run one after the other, each with Args
	Args     []string
	Env      []string
	Modules  []string // files, in load order
	Disk     bool     // whether to mount the virtual disk
}

const (
	base     = "/guest"      // where the program, the modules and the job are in the guest
	exitMark = "GUEST-EXIT " // what init prints before the exit code
	// resetMark, followed by a kernel message, announces that the guest will end with that message, which then counts
	// as exit code 0. The mark alone withdraws the announcement.
	resetMark = "GUEST-RESET"
	// powerCutMark makes the launcher kill QEMU and boot again with the same disk. The programs then start again, and
	// find the text that followed the mark in the variable powerCutEnv.
	powerCutMark = "GUEST-POWER-CUT "
	powerCutEnv  = "GUEST_POWER_CUT"
	diskDir      = "/var/tmp" // where the guest mounts its disk
	jobFile      = base + "/job.json"
)

type list []string

func (l *list) String() string     { return strings.Join(*l, " ") }
func (l *list) Set(s string) error { *l = append(*l, s); return nil }

type options struct {
	root, qemu, mem string
	line, diskSize  string
	smp             int
	timeout         time.Duration
	kmsg, bare      bool
	virtualTime     bool
	files, env      list
	modules         list
	programs        []string
	args            []string
}

func parse(args []string) (*options, error) {
	o := &options{}
	fs := flag.NewFlagSet("guest", flag.ContinueOnError)
	fs.StringVar(&o.root, "root", "", "tree of an unpacked Debian kernel package (boot/vmlinuz-*, lib/modules/*)")
	fs.StringVar(&o.qemu, "qemu", "qemu-system-x86_64", "QEMU's program")
	fs.StringVar(&o.mem, "mem", "768M", "the guest's memory")
	fs.StringVar(&o.diskSize, "disk", "", "the size, such as 8G, of a disk with ext4 that is the guest's TMPDIR and survives its power cuts")
	fs.IntVar(&o.smp, "smp", 1, "the guest's processors")
	fs.DurationVar(&o.timeout, "timeout", 15*time.Minute, "give up after this long")
	fs.BoolVar(&o.kmsg, "kmsg", false, "show the kernel's messages")
	fs.Var(&o.files, "add", "also put this file of the machine into the guest, with the libraries it needs; HOST or HOST:GUEST, repeatable")
	fs.StringVar(&o.line, "append", "", "more of the kernel's command line")
	fs.BoolVar(&o.bare, "bare", false, "load no modules but those named by -module")
	fs.BoolVar(&o.virtualTime, "virtual-time", false, "advance the guest's clock by executed instructions, and skip idle time")
	fs.Var(&o.modules, "module", "also load this module of the kernel, with what it depends on; repeatable")
	fs.Var(&o.env, "env", "NAME=VALUE for the program; repeatable")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	if fs.NArg() == 0 || o.root == "" {
		return nil, errors.New("usage: guest -root KERNEL-TREE [flags] PROGRAM[,PROGRAM...] [ARGS]; or the script test/harness/guest/run")
	}
	o.programs, o.args = strings.Split(fs.Arg(0), ","), fs.Args()[1:]
	return o, nil
}

// launch runs the programs in a guest and returns the exit code of the first that failed, or 0.
func launch(args []string) (int, error) {
	o, err := parse(args)
	if err != nil {
		return 0, err
	}
	kernel, modules, err := findKernel(o.root)
	if err != nil {
		return 0, err
	}
	work, err := os.MkdirTemp("", "guest")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(work)
	initrd, disk := filepath.Join(work, "initrd"), filepath.Join(work, "disk")
	if o.diskSize != "" {
		if out, err := exec.Command("mkfs.ext4", "-q", "-E", "assume_storage_prezeroed=1", disk, o.diskSize).CombinedOutput(); err != nil {
			return 0, fmt.Errorf("make the guest's disk: %w: %s", err, out)
		}
	}
	for deadline := time.Now().Add(o.timeout); ; o.timeout = time.Until(deadline) {
		if err := writeInitramfs(initrd, o, modules); err != nil {
			return 0, fmt.Errorf("make the guest's file system: %w", err)
		}
		code, err := boot(o, kernel, initrd, disk)
		if errors.Is(err, errStoodStill) {
			fmt.Println("guest: " + err.Error() + "; where it did is above. It starts once more")
			code, err = boot(o, kernel, initrd, disk)
		}
		cut, ok := errors.AsType[*powerCutError](err)
		if !ok {
			return code, err
		}
		o.env = append(o.env, powerCutEnv+"="+cut.note) // The last value of a variable counts.
	}
}

// powerCutError ends a boot whose program has asked for a power cut.
type powerCutError struct{ note string }

func (*powerCutError) Error() string { return "the guest's power was cut" }

// errStoodStill: processors of the guest ran in the kernel without an end. That was seen once in some hundred runs, on
// a machine that emulates them; what makes a kernel do it does so again.
var errStoodStill = errors.New("the guest's kernel stood still")

func findKernel(root string) (kernel, modules string, err error) {
	found, err := filepath.Glob(filepath.Join(root, "boot", "vmlinuz-*"))
	if err != nil || len(found) == 0 {
		return "", "", fmt.Errorf("no boot/vmlinuz-* in %s", root)
	}
	kernel = found[len(found)-1]
	release := strings.TrimPrefix(filepath.Base(kernel), "vmlinuz-")
	return kernel, filepath.Join(root, "lib", "modules", release), nil
}

func writeInitramfs(path string, o *options, moduleDir string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	buf := bufio.NewWriterSize(f, 1<<20)
	c := newCPIO(buf)
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c.file("/init", self, 0o755)
	c.device("/dev/console", 5, 1)
	c.device("/dev/null", 1, 3)
	j := job{Args: o.args, Env: o.env, Disk: o.diskSize != ""}
	for _, host := range o.programs {
		program := base + "/" + filepath.Base(host)
		c.program(program, host)
		j.Programs = append(j.Programs, program)
	}
	modules := []string(o.modules)
	if !o.bare {
		modules = append(strings.Fields(wantedModules), modules...)
	}
	if j.Disk {
		modules = append(modules, "virtio_pci", "virtio_blk", "ext4")
	}
	files, err := moduleFiles(moduleDir, modules)
	if err != nil {
		return err
	}
	for _, m := range files {
		at := base + "/modules/" + filepath.Base(m)
		c.file(at, m, 0o644)
		j.Modules = append(j.Modules, at)
	}
	for _, a := range o.files {
		host, guest, ok := strings.Cut(a, ":")
		if !ok {
			guest = host
		}
		c.program(guest, host)
	}
	b, err := json.Marshal(j)
	if err != nil {
		return err
	}
	c.data(jobFile, b, 0o644)
	c.end()
	return errors.Join(c.err, buf.Flush(), f.Close())
}

func boot(o *options, kernel, initrd, disk string) (int, error) {
	// Who stands still for two minutes ends with a trace. Less may be a busy machine.
	line := "console=ttyS0 watchdog_thresh=60 softlockup_panic=1 panic=-1 reboot=t tsc=unstable no_timer_check random.trust_cpu=on mitigations=off nokaslr"
	if o.line != "" {
		line += " " + o.line
	}
	if !o.kmsg {
		line += " quiet loglevel=1"
	}
	// Emulated also where there is /dev/kvm: inside a virtual machine that may fail in the middle ("KVM internal error"),
	// and leaves the guest standing still.
	// With a thread for each CPU, QEMU 7.2 can run stale code after the kernel has patched itself, for example when the
	// first netfilter hook is added. The kernel then panics with "Oops: int3".
	cmd := exec.Command(o.qemu, "-M", "q35", "-accel", "tcg,thread=single", "-cpu", "max", "-smp", strconv.Itoa(o.smp), "-m", o.mem,
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-serial", "stdio",
		"-kernel", kernel, "-initrd", initrd, "-append", line)
	if o.diskSize != "" { // Killing QEMU does not affect this machine's page cache, so flushes are not needed.
		cmd.Args = append(cmd.Args, "-drive", "file="+disk+",format=raw,if=virtio,cache=unsafe")
	}
	if o.virtualTime {
		cmd.Args = append(cmd.Args, "-icount", "shift=1,sleep=off")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start QEMU: %w; install it with make deps", err)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(stop)
	ended := make(chan struct{})
	defer close(ended)
	late := time.NewTimer(o.timeout)
	defer late.Stop()
	why := make(chan error, 1)
	go func() {
		select {
		case <-late.C:
			why <- fmt.Errorf("no result after %s", o.timeout)
		case s := <-stop:
			why <- fmt.Errorf("stopped by %s", s)
		case <-ended:
			return
		}
		_ = cmd.Process.Kill()
	}()
	code, cut := relay(out)
	if cut != nil {
		_ = cmd.Process.Kill() // Wait notices if it has exited already.
	}
	err = cmd.Wait()
	select {
	case e := <-why:
		return 0, e
	default:
	}
	if cut != nil {
		return 0, cut
	}
	if code == stoodStill {
		return 0, errStoodStill
	}
	if code < 0 {
		return 0, fmt.Errorf("the guest ended without an exit code (QEMU: %v); -kmsg shows the kernel's messages", err)
	}
	return code, nil
}

// stoodStill is relay's code of a guest whose kernel ended for errStoodStill.
const stoodStill = -2

// relay copies the guest's console to standard output and picks the exit code out of it; below 0: there was none.
// It returns at once if the guest asks for a power cut.
func relay(r io.Reader) (int, *powerCutError) {
	code, resetMessage := -1, ""
	br := bufio.NewReader(r)
	for {
		line, err := br.ReadString('\n')
		line = strings.ReplaceAll(line, "\r", "")
		if v, ok := strings.CutPrefix(line, exitMark); ok {
			if n, err := strconv.Atoi(strings.TrimSpace(v)); err == nil {
				code = n
			}
		} else if code < 0 { // what follows is the kernel's farewell
			fmt.Print(line)
			if note, ok := strings.CutPrefix(line, powerCutMark); ok {
				return code, &powerCutError{strings.TrimSpace(note)}
			}
			if strings.Contains(line, "Kernel panic - not syncing: softlockup") {
				code = stoodStill
			}
			if message, ok := strings.CutPrefix(line, resetMark); ok {
				resetMessage = strings.TrimSpace(message)
			} else if resetMessage != "" && strings.Contains(line, resetMessage) {
				code = 0
			}
		}
		if err != nil {
			return code, nil
		}
	}
}
