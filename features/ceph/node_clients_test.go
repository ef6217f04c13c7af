//go:build system

package ceph_test

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// nodeClient is a node's connection to a volume, which holds one short text.
type nodeClient interface {
	write(text string) error // returns when the text is durable
	read() (string, error)
	signal(syscall.Signal) error
	close()
}

// imageClient uses an image through librbd, because the tests cannot rely on the kernel's client.
type imageClient struct {
	cmd     *exec.Cmd
	pipe    *os.File
	answers *bufio.Scanner
}

const imageScript = `
import rados, rbd, sys
monitors, user, path = sys.argv[1:]
pool, namespace, name = path.split("/")
cluster = rados.Rados(rados_id=user, conf={"mon_host": monitors, "key": input(), "keyring": "/dev/null", "rbd_cache": "false"})
cluster.connect()
objects = cluster.open_ioctx(pool)
objects.set_namespace(namespace)
with rbd.Image(objects, name) as image:
    print("ok " + cluster.get_addrs(), flush=True)
    for line in sys.stdin:
        try:
            if line.strip():
                image.write(line.strip().encode().ljust(512), 0)
                image.flush()
            print("ok " + image.read(0, 512).decode().strip("\0 "), flush=True)
        except Exception as e:
            print(e, flush=True)
`

// openImage connects to an image, and returns the client's address too.
func openImage(t *testing.T, access ceph.Access) (_ *imageClient, address string) {
	t.Helper()
	c := &imageClient{cmd: exec.Command("/usr/bin/python3", "-c", imageScript, "v2:"+access.Monitors[0].String(), access.User, access.Path)}
	stdin, pipe, err := os.Pipe()
	must(t, err)
	defer stdin.Close()
	stdout, err := c.cmd.StdoutPipe()
	must(t, err)
	c.cmd.Stdin, c.cmd.Stderr, c.pipe, c.answers = stdin, t.Output(), pipe, bufio.NewScanner(stdout)
	must(t, c.cmd.Start())
	t.Cleanup(c.close)
	address, err = c.ask(string(access.Key))
	must(t, err)
	return c, address
}

func (c *imageClient) ask(line string) (string, error) {
	if _, err := fmt.Fprintln(c.pipe, line); err != nil {
		return "", err
	}
	c.answers.Scan()
	answer, ok := strings.CutPrefix(c.answers.Text(), "ok ")
	if !ok {
		return "", fmt.Errorf("the image's client answered %q", answer)
	}
	return answer, nil
}

func (c *imageClient) write(text string) error       { _, err := c.ask(text); return err }
func (c *imageClient) read() (string, error)         { return c.ask("") }
func (c *imageClient) signal(s syscall.Signal) error { return c.cmd.Process.Signal(s) }

func (c *imageClient) close() {
	_ = c.signal(syscall.SIGCONT) // It fails when close is repeated.
	c.pipe.Close()
	awaitExit(c.cmd)
}

// fuseClient uses a directory through ceph-fuse.
type fuseClient struct {
	cmd *exec.Cmd
	dir string
}

func mountDirectory(t *testing.T, access ceph.Access) (_ *fuseClient, address string) {
	t.Helper()
	c, socket := &fuseClient{dir: t.TempDir()}, "/run/"+rand.Text()
	c.cmd = exec.Command("ceph-fuse", append(access.Options(), "-f", ceph.ACLOption, "--admin-socket="+socket, "--log-file=", "--client-mountpoint="+access.Path, c.dir)...)
	c.cmd.Stdin, c.cmd.Stderr = strings.NewReader(string(access.Key)), t.Output()
	must(t, c.cmd.Start())
	t.Cleanup(c.close)
	poll.Until(t, cephtest.Timeout, "ceph-fuse has mounted the volume", func() bool {
		mounts, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(c.dir))
		return err == nil && len(mounts) > 0
	})
	out, err := exec.Command("ceph", "--admin-daemon", socket, "status").Output()
	var status struct {
		Address string `json:"addr_str"`
	}
	must(t, errors.Join(err, json.Unmarshal(out, &status)))
	return c, status.Address
}

func (c *fuseClient) write(text string) error {
	file, err := os.OpenFile(filepath.Join(c.dir, "text"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "%-512s", text)
	return errors.Join(err, file.Sync(), file.Close())
}

func (c *fuseClient) read() (string, error) {
	text, err := os.ReadFile(filepath.Join(c.dir, "text"))
	return strings.TrimSpace(string(text)), err
}

func (c *fuseClient) signal(s syscall.Signal) error { return c.cmd.Process.Signal(s) }

func (c *fuseClient) close() {
	_, _ = c.signal(syscall.SIGCONT), syscall.Unmount(c.dir, syscall.MNT_DETACH) // They fail when close is repeated.
	awaitExit(c.cmd)
}

// awaitExit gives a client time to end its session, because a new metadata server would wait 45 seconds for it.
func awaitExit(client *exec.Cmd) {
	defer time.AfterFunc(cephtest.Timeout, func() { _ = client.Process.Kill() }).Stop()
	_ = client.Wait() // A client on the blocklist may fail.
}

// attachment returns an attachment with a new ID.
func attachment(volume, node string) ceph.Attachment {
	return ceph.Attachment{Volume: volume, ID: strings.ToLower(rand.Text()), Node: node}
}

// attach follows the protocol of a node.
func attach(t *testing.T, volumes ceph.Volumes, a ceph.Attachment) (client nodeClient) {
	t.Helper()
	access, err := volumes.Grant(t.Context(), a)
	must(t, err)
	var address string
	if _, shared := volumes.(ceph.FileSystem); shared {
		client, address = mountDirectory(t, access)
	} else {
		must(t, volumes.Revoke(t.Context(), a.Volume, a.IsNot))
		client, address = openImage(t, access)
	}
	must(t, access.Register(t.Context(), a, address))
	return client
}

func wantText(t *testing.T, c nodeClient, want string) {
	t.Helper()
	if got, err := c.read(); got != want || err != nil {
		t.Fatalf("got the text %q and error %v, want %q", got, err, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
