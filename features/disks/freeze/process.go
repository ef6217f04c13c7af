package freeze

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/features/disks/blockdev"
)

// processArgument selects the freeze process. The following arguments are the numbers of the devices whose root directories
// are the descriptors from 3 on. It replies on stdout when it is ready, when it has frozen the devices and cgroups of the first
// request on stdin, and when it has thawed. A second request, the end of stdin or the timeout makes it thaw.
const processArgument = "internal-freeze-volumes"

const recordFormat = 1

// request is also stored as the record from which Recover thaws.
type request struct {
	Format  int      `json:"format"`
	Devices []uint64 `json:"devices"`
	// Skipped has the devices that the process does not freeze itself.
	Skipped []uint64      `json:"skipped,omitempty"`
	Cgroups []cgroup      `json:"cgroups"`
	Timeout time.Duration `json:"timeout"`
}

type reply struct {
	Error    string
	TimedOut bool
}

// RunIfRequested runs the freeze process and exits if Start has started this program. Otherwise it returns.
func RunIfRequested() {
	if len(os.Args) < 2 || os.Args[1] != processArgument {
		return
	}
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	var roots []blockdev.Root
	for i, argument := range os.Args[2:] {
		device, _ := strconv.ParseUint(argument, 10, 64) // Verify rejects a wrong number.
		roots = append(roots, blockdev.Root{File: os.NewFile(uintptr(3+i), "the volume's file system"), Device: device})
	}
	serve(roots)
	os.Exit(0)
}

func sendReply(ctx context.Context, err error) {
	r := reply{TimedOut: errors.Is(ctx.Err(), context.DeadlineExceeded)}
	if err := errors.Join(err, ctx.Err()); err != nil {
		r.Error = err.Error()
	}
	_ = json.NewEncoder(os.Stdout).Encode(r) // If the parent has died, stdin ends too.
}

func serve(roots []blockdev.Root) {
	sendReply(context.Background(), nil)
	in := json.NewDecoder(os.Stdin)
	var req request
	if in.Decode(&req) != nil {
		for _, root := range roots {
			undoHookFreeze(root)
		}
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, req.Timeout)
	defer cancel()
	hold, release := context.WithCancel(ctx)
	defer release()
	go func() {
		for in.Decode(new(request)) == nil {
			release()
		}
		cancel()
	}()

	var wg sync.WaitGroup
	roots = slices.DeleteFunc(roots, func(root blockdev.Root) bool {
		skipped := slices.Contains(req.Skipped, root.Device)
		if skipped {
			wg.Go(func() {
				defer root.Close()
				<-ctx.Done()
				undoHookFreeze(root)
			})
		}
		return skipped
	})

	// Each target has a goroutine that sends one result on each channel, so a hung disk keeps nothing else frozen.
	targets := len(req.Cgroups) + len(roots)
	frozen, thawed := make(chan error, targets), make(chan error, targets)
	for _, c := range req.Cgroups {
		frozen <- c.freeze()
		wg.Go(func() {
			<-hold.Done()
			thawed <- c.thaw()
		})
	}
	waitUntilStopped(hold, req.Cgroups)
	for _, root := range roots {
		wg.Go(func() { holdFileSystem(ctx, hold, root, frozen, thawed) })
	}
	for _, results := range []chan error{frozen, thawed} {
		var err error
		for range targets {
			err = errors.Join(err, <-results)
		}
		sendReply(ctx, err)
	}
	wg.Wait()
}

var errThawedEarly = errors.New("another program thawed the volume while it was captured: repeat the backup")

// holdFileSystem keeps a file system frozen until hold ends. One that a pre hook froze is left to the post hook until
// ctx ends.
func holdFileSystem(ctx, hold context.Context, root blockdev.Root, frozen, thawed chan<- error) {
	defer root.Close()
	err := root.Freeze()
	frozenByHook := errors.Is(err, syscall.EBUSY)
	if err != nil && !frozenByHook {
		frozen <- err
		thawed <- nil
		return
	}
	frozen <- nil
	<-hold.Done()
	if frozenByHook && errors.Is(root.Freeze(), syscall.EBUSY) {
		thawed <- nil
		<-ctx.Done()
		undoHookFreeze(root)
		return
	}
	wasFrozen, err := root.Thaw()
	if err == nil && (frozenByHook || !wasFrozen) {
		err = errThawedEarly
	}
	thawed <- err
}

// undoHookFreeze thaws a file system that a pre hook may have frozen.
func undoHookFreeze(root blockdev.Root) {
	if err := root.Verify(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return
	}
	if _, err := root.Thaw(); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}
