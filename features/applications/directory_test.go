package applications

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDirectory_ObjectMovesToBrokenFile(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("a.yaml", configMap("stays", "v: '1'"), configMap("moves", ""), configMap("goes", ""))
		c.takeHistory()
		c.writeManifestFile("a.yaml", configMap("stays", "v: '2'"))
		c.install("b.yaml", configMap("moves", ""), "{")
		c.wantHistory("")
		c.wantField("ConfigMap/stays", "data.v", "2")
		c.install("b.yaml", configMap("moves", ""))
		c.wantHistory("-ConfigMap/goes")
		c.wantState("a", Applied, "")
	})
}

func TestDirectory_ObjectsSwapWhileOneRecordCannotBeWritten(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("a.yaml", configMap("x", ""))
		c.install("b.yaml", configMap("z", ""))
		c.takeHistory()
		c.writeManifestFile("a.yaml", configMap("z", ""))
		c.writeManifestFile("b.yaml", configMap("x", ""))
		c.stopLeader()
		writes := 0
		c.setBeforeWriteHook(func(string) error {
			if writes++; writes == 2 {
				return errors.New("no leader")
			}
			return nil
		})
		if c.watcher.SyncAll(c.Context()) == nil {
			c.Error("got no error, want the failed write")
		}
		c.startLeader()
		c.settle()
		c.syncDirectory()
		c.wantHistory("")
		c.wantState("a", Applied, "")
		c.wantState("b", Applied, "")
	})
}

func TestDirectory_BlankFileInSubdirectoryPrunesNothing(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
		c.writeManifestFile("shop/a.yaml", configMap("a", ""))
		c.install("shop/b.yaml", configMap("b", ""))
		c.install("shop/b.yaml", "\r\n")
		c.wantHistory("+ConfigMap/a +ConfigMap/b")
		c.wantState("shop", Broken, "empty")
	})
}

func TestDirectory_MissingIsReported(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		must(c.T, os.RemoveAll(c.watcher.Dir))
		if c.watcher.SyncAll(c.Context()) == nil {
			c.Error("got no error for a missing directory")
		}
		c.wantState(c.watcher.Dir, Broken, "no such file")
	})
}

func TestDirectory_UnmountedTwice(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		mounted, mountPoint := c.watcher.Dir, c.TempDir()
		for _, dir := range []string{mountPoint, mounted, mountPoint} {
			c.watcher = c.newWatcher("1", dir)
			c.syncDirectory()
		}
		c.wantHistory("+ConfigMap/a")
		c.wantState("shop", Applied, "no peer has its manifests")
	})
}

func TestDirectory_StalledWriterPrunesNothing(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.writeManifestFile("shop.yaml", configMap("a", ""), configMap("b", ""), configMap("c", ""))
		ctx, cancel := context.WithCancel(c.Context())
		defer cancel()
		go c.watcher.Run(ctx)
		c.settle()
		c.takeHistory()
		f, err := os.Create(c.manifestPath("shop.yaml"))
		must(c.T, err)
		_, err = f.WriteString(configMap("a", "") + "\n---\n")
		must(c.T, err)
		c.settle()
		c.wantState("shop", Broken, "open for writing")
		_, err = f.WriteString(configMap("b", ""))
		must(c.T, errors.Join(err, f.Close()))
		c.settle()
		c.wantHistory("-ConfigMap/c")
		c.wantState("shop", Applied, "")
	})
}

// snapshot returns a function that restores the records as they are now.
func (c *testCluster) snapshot() (restore func()) {
	secrets := c.kube.CoreV1().Secrets(metav1.NamespaceSystem)
	saved, err := secrets.List(c.Context(), metav1.ListOptions{})
	must(c.T, err)
	return func() {
		c.stopLeader()
		c.history.IsRestored = true
		now, err := secrets.List(c.Context(), metav1.ListOptions{})
		must(c.T, err)
		for _, s := range now.Items {
			must(c.T, secrets.Delete(c.Context(), s.Name, metav1.DeleteOptions{}))
		}
		for _, s := range saved.Items {
			_, err := secrets.Create(c.Context(), &v1.Secret{ObjectMeta: s.ObjectMeta, Type: s.Type, Data: s.Data}, metav1.CreateOptions{})
			must(c.T, err)
		}
		c.startLeader()
	}
}

func TestDirectory_RestoreBringsBackRemovedApplication(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		restore, object := c.snapshot(), c.object("ConfigMap/a")
		c.uninstall("shop.yaml")
		restore()
		c.mu.Lock()
		c.objects["ConfigMap/a"] = object
		c.mu.Unlock()
		c.takeHistory()
		c.syncDirectory()
		c.wantHistory("")
		must(c.T, c.watcher.Remove(c.Context(), "shop", false))
		c.settle()
		c.wantHistory("-ConfigMap/a")
	})
}

func TestDirectory_OldFileDoesNotRollBack(t *testing.T) {
	for _, cause := range []string{"new peer ID", "restore"} {
		t.Run(cause, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				c.peers["2"] = "two"
				restore, old, current := c.snapshot(), c.watcher, c.newWatcher("2", c.TempDir())
				c.install("shop.yaml", configMap("a", "v: '1'"))
				c.watcher = current
				c.install("shop.yaml", configMap("a", "v: '2'"), configMap("b", ""))
				if cause == "restore" {
					restore()
					c.syncDirectory()
				} else {
					c.peers = map[string]string{"2": "two", "3": "one"}
					old = c.newWatcher("3", old.Dir)
				}
				c.watcher = old
				c.syncDirectory()
				c.wantField("ConfigMap/a", "data.v", "2")
				c.wantHistory("+ConfigMap/a +ConfigMap/b")
			})
		})
	}
}

func TestDirectory_FilePutBackAfterFailedChange(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", "v: good"))
		backup := filepath.Join(c.TempDir(), "shop.yaml")
		must(c.T, os.Rename(c.manifestPath("shop.yaml"), backup))
		c.install("shop.yaml", configMap("a", "v: bad"), "{apiVersion: example.com/v1, kind: Unknown, metadata: {name: x}}")
		c.wantState("shop", Failing, "Unknown")
		must(c.T, os.Rename(backup, c.manifestPath("shop.yaml")))
		c.syncDirectory()
		c.advanceClock(time.Minute)
		c.wantField("ConfigMap/a", "data.v", "good")
	})
}

func TestDirectory_MissingManifestsAreReportedBeforeSharedObjects(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		c.watcher = c.newWatcher("1", c.TempDir())
		c.install("store.yaml", configMap("a", ""), configMap("b", ""))
		c.wantState("shop", Applied, "no peer has its manifests")
		c.wantState("store", Applied, "is in each of shop, store")
	})
}

func TestDirectory_AppliedFileBecomesUnreadable(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		must(c.T, os.Chmod(c.manifestPath("shop.yaml"), 0))
		must(c.T, withoutPermissionOverride(func() error { return c.watcher.SyncAll(c.Context()) }))
		c.wantState("shop", Broken, "let the user controld read it")
		must(c.T, os.Chmod(c.manifestPath("shop.yaml"), 0o600))
		c.syncDirectory()
		c.wantState("shop", Applied, "")
		c.wantHistory("+ConfigMap/a")
	})
}

// withoutPermissionOverride runs f on a thread to which file modes apply even if the test runs as root.
func withoutPermissionOverride(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread ends with the goroutine.
		header, none := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
		if err := unix.Capset(&header, &none[0]); err != nil {
			done <- err
			return
		}
		done <- f()
	}()
	return <-done
}

func TestDirectory_AnIgnoredFileThatIsBeingWrittenAbortsNoSync(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
		c.writeManifestFile("shop/a.yaml", configMap("a", ""))
		log := ""
		c.watcher.Peers = func() map[string]string { // A sync calls this between its two scans.
			log += "a line\n"
			must(c.T, os.WriteFile(c.manifestPath("shop/out.json.log"), []byte(log), 0o600))
			return c.peers
		}
		c.syncDirectory()
		c.wantState("shop", Applied, "")
	})
}
