//go:build system

package destination_test

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) {
	const isolated = "TRIPOD_DESTINATION_TEST_NAMESPACE"
	if prerequisite.IsRoot() && os.Getenv(isolated) == "" {
		prerequisite.Rerun(&syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}, isolated+"=1")
	}
	m.Run()
}

// smallDisk mounts a file system that a test can fill, and that every user can write.
func smallDisk(t *testing.T) string {
	prerequisite.Root(t)
	dir, err := os.MkdirTemp("", "destination")
	must(t, err)
	t.Cleanup(func() { os.Remove(dir) })
	must(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=96m"))
	t.Cleanup(func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

func listen(t *testing.T) *net.TCPListener {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	return l
}

func startMinIO(t *testing.T, disk string) peer.Config {
	l, secret, secretFile := listen(t), rand.Text()[:20], t.TempDir()+"/secret"
	l.Close()
	must(t, os.WriteFile(secretFile, []byte(secret+"\n"), 0o600))
	must(t, os.MkdirAll(disk+"/minio/backups", 0o700))
	server := exec.CommandContext(t.Context(), destinationtest.MinIO(t), "server", "--quiet", "--address", l.Addr().String(), disk+"/minio")
	server.Env = []string{"HOME=" + t.TempDir(), "MINIO_ROOT_USER=" + secret, "MINIO_ROOT_PASSWORD=" + secret, "MINIO_UPDATE=off", "MINIO_BROWSER=off"}
	server.Stderr, server.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	config := peer.Config{BackupS3: snapshotapi.S3Config{
		Endpoint: "http://" + l.Addr().String(), Bucket: "backups", Prefix: "site/", AccessKeyFile: secretFile, SecretKeyFile: secretFile,
	}}
	poll.UntilNoError(t, time.Minute, "MinIO serves the bucket", func() error {
		_, err := list(t, open(t, config), "")
		return err
	}, poll.Every(200*time.Millisecond))
	return config
}

// startOpenSSH starts an unprivileged sshd for each connection. disconnect cuts all open connections.
func startOpenSSH(t *testing.T, disk string) (_ peer.Config, disconnect func()) {
	// The account exists only in the tests' mount namespace.
	const user, uid = "sftp-test", 64999
	must(t, os.WriteFile(disk+"/passwd", fmt.Appendf(nil, "root:*:0:0::/:/bin/false\n%s:*:%d:%[2]d::%s:/bin/false\n", user, uid, disk), 0o644))
	must(t, syscall.Mount(disk+"/passwd", "/etc/passwd", "", syscall.MS_BIND, ""))
	t.Cleanup(func() { must(t, syscall.Unmount("/etc/passwd", syscall.MNT_DETACH)) })
	prerequisite.Programs(t, "ssh-keygen")
	files, key := prerequisite.UnpackedPackage(t, "openssh-server"), disk+"/key"
	must(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).Run())
	must(t, os.Chown(key, uid, uid))
	public, err := os.ReadFile(key + ".pub")
	must(t, err)
	config := fmt.Sprintf("HostKey %s\nAuthorizedKeysFile %[1]s.pub\nStrictModes no\nPasswordAuthentication no\nSubsystem sftp internal-sftp\n", key)
	for option, program := range map[string]string{"SshdSessionPath": "sshd-session", "SshdAuthPath": "sshd-auth"} {
		if path, err := exec.LookPath(files + "/usr/lib/openssh/" + program); err == nil { // Debian 13 has these programs.
			config += option + " " + path + "\n"
		}
	}
	must(t, os.WriteFile(disk+"/sshd_config", []byte(config), 0o644))

	l, conns := listen(t), make(chan *net.TCPConn, 1000)
	var servers sync.WaitGroup
	servers.Go(func() {
		for conn, err := l.AcceptTCP(); err == nil; conn, err = l.AcceptTCP() {
			conns <- conn
			servers.Go(func() {
				socket, _ := conn.File()
				defer socket.Close()
				sshd := exec.Command(files+"/usr/sbin/sshd", "-i", "-e", "-f", disk+"/sshd_config")
				sshd.Stdin, sshd.Stdout, sshd.Stderr = socket, socket, t.Output()
				sshd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
				if err := sshd.Run(); sshd.ProcessState == nil {
					t.Error(err)
				}
			})
		}
	})
	disconnect = func() {
		for len(conns) > 0 {
			conn := <-conns
			_, _, _ = conn.CloseRead(), conn.CloseWrite(), conn.Close()
		}
	}
	t.Cleanup(func() {
		l.Close()
		disconnect()
		servers.Wait()
	})
	return peer.Config{BackupSSH: snapshotapi.SSHConfig{Address: l.Addr().String(), User: user, Directory: disk, KeyFile: key, HostKey: string(public)}}, disconnect
}
