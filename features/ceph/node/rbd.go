package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

const (
	rbdDevices = "/sys/bus/rbd/devices"
	// mapOptions give each volume a client of its own, so that the blocklist affects no other.
	mapOptions = "--options=ms_mode=secure,noshare,noudev"
	// formattingKey is in an image's metadata while mkfs runs. A copy of the image has it too.
	formattingKey = "tripod-formatting"
	blankBytes    = 4 << 20
)

var (
	mountTool = hosttool.Tool{Name: "mount", Package: "mount", Leave: true}
	// mappedUser matches the volume and the attachment ID in the options of a mapping.
	mappedUser = regexp.MustCompile(`name=tripod\.([^.,]+)\.([^.,]+)\.`)
	modprobe   = hosttool.Tool{Name: "modprobe", Package: "kmod"}
)

// rbd is never killed, because the kernel would complete a mapping anyway.
func rbd(ctx context.Context, access cephapi.Access, args ...string) error {
	_, err := hosttool.Tool{Name: "rbd", Package: "ceph-common", Input: access.Key, Leave: true}.Run(ctx, append(clientOf(access).Options(), args...)...)
	return err
}

func readAttribute(path ...string) string {
	data, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(data))
}

// mapping returns the number of the attachment's RBD device, or "".
func (a *attachment) mapping() string {
	devices, _ := os.ReadDir(rbdDevices) // It is missing until the module is loaded.
	for _, device := range devices {
		if strings.Contains(readAttribute(rbdDevices, device.Name(), "config_info"), "."+a.Volume+"."+a.ID+".") {
			return device.Name()
		}
	}
	return ""
}

func (a *attachment) device() string { return "/dev/rbd" + a.mapping() }

func checkRBDSupport(ctx context.Context) error {
	if _, err := os.Stat(rbdDevices); err == nil {
		return nil
	}
	if _, err := modprobe.Run(ctx, "rbd"); err != nil {
		return fmt.Errorf("this host's kernel has no RBD client: boot the distribution's kernel, or use the class shared: %w", err)
	}
	return nil
}

// mapImage returns the address of the new client.
func (a *attachment) mapImage(ctx context.Context, access cephapi.Access) (address string, _ error) {
	if err := rbd(ctx, access, "device", "map", mapOptions, access.Path); err != nil {
		return "", fmt.Errorf("map the volume: %w", err)
	}
	return readAttribute(rbdDevices, a.mapping(), "client_addr"), nil
}

func (a *attachment) unmapImage(ctx context.Context) error {
	if a.mapping() == "" {
		return nil
	}
	_, err := hosttool.Tool{Name: "rbd", Package: "ceph-common", Leave: true}.Run(ctx, "--conf=/dev/null", "device", "unmap", "--options=noudev", a.device())
	return err
}

// mountImage formats a new volume. It never formats one that has lost its superblock.
func (a *attachment) mountImage(ctx context.Context, access cephapi.Access, fsType string, options []string) error {
	device := a.device()
	size, err := deviceSize(device)
	if err != nil {
		return err
	}
	start, err := readStart(ctx, device, size)
	if err != nil {
		return err
	}
	if err := formatIfNew(ctx, access, device, cmp.Or(fsType, "ext4"), []byte(start)); err != nil {
		return fmt.Errorf("format the volume: %w", err)
	}
	state, err := readState(ctx, device, size)
	if err != nil {
		return err
	}
	if state.FSType == "" {
		return errors.New("the volume has data, but no ext4 or xfs file system: inspect it with `rbd device map` while no pod uses it")
	}
	if err := state.Repair(ctx, device, size); err != nil {
		return err
	}
	all := strings.Trim(strings.Join(append([]string{filesystem.Options(state.FSType)}, options...), ","), ",")
	if _, err := mountTool.Run(ctx, "-t", state.FSType, "-o", cmp.Or(all, "defaults"), device, a.Target); err != nil {
		return err
	}
	_, _ = rmdir.Run(ctx, "--", filepath.Join(a.Target, "lost+found")) // Databases require an empty directory. It stays unless it is empty.
	if strings.Contains(","+all+",", ",ro,") {
		return ctx.Err()
	}
	return growMounted(ctx, device, a.Target, size) // A copy can be larger than its source.
}

// hasCompleteFileSystem takes the start of a volume. mkfs.ext4 writes its superblock last, and mkfs.xfs clears sb_inprogress.
func hasCompleteFileSystem(start []byte) bool {
	const xfsInProgress = 126
	state, _ := filesystem.ReadState(bytes.NewReader(start)) // Reading memory cannot fail.
	return state.FSType != "" && (state.FSType != "xfs" || start[xfsInProgress] == 0)
}

// formatIfNew formats a blank volume, or one whose mkfs was interrupted. The marker alone is no proof of that, because the
// blocklist does not cover the program that sets it.
func formatIfNew(ctx context.Context, access cephapi.Access, device, fsType string, start []byte) error {
	if !hasCompleteFileSystem(start) {
		marker := []string{"image-meta", "get", access.Path, formattingKey}
		if len(bytes.Trim(start, "\x00")) == 0 {
			marker = []string{"image-meta", "set", access.Path, formattingKey, fsType}
		}
		if err := rbd(ctx, access, marker...); hosttool.Code(err) == int(syscall.ENOENT) {
			return nil
		} else if err != nil {
			return err
		}
		if err := filesystem.Make(ctx, fsType, device, false); err != nil {
			return err
		}
	}
	if err := rbd(ctx, access, "image-meta", "remove", access.Path, formattingKey); hosttool.Code(err) != int(syscall.ENOENT) {
		return err
	}
	return nil
}

// unmapStrays removes the mappings that were completed after their attachment had ended.
func (s *attachments) unmapStrays(ctx context.Context) (errs error) {
	devices, _ := os.ReadDir(rbdDevices)
	for _, device := range devices {
		if user := mappedUser.FindStringSubmatch(readAttribute(rbdDevices, device.Name(), "config_info")); user != nil {
			if _, err := os.Stat(s.path(user[2])); errors.Is(err, fs.ErrNotExist) {
				errs = errors.Join(errs, (&attachment{Volume: user[1], ID: user[2]}).unmapImage(ctx))
			}
		}
	}
	return errs
}

// growFileSystem returns the new size.
func (a *attachment) growFileSystem(ctx context.Context, required int64) (int64, error) {
	refresh := hosttool.Tool{Name: "tee", Package: "coreutils", Input: "1"} // The write waits for Ceph.
	if _, err := refresh.Run(ctx, filepath.Join(rbdDevices, a.mapping(), "refresh")); err != nil {
		return 0, fmt.Errorf("read the volume's new size: %w", err)
	}
	size, err := deviceSize(a.device())
	if err != nil {
		return 0, err
	}
	if size < required {
		return 0, fmt.Errorf("the volume has only %d bytes in Ceph", size)
	}
	return size, growMounted(ctx, a.device(), a.Target, size)
}
