package applications

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDirectory_RenameKeepsObjects(t *testing.T) {
	for name, text := range map[string]string{"store.yaml": configMap("keys", ""), "shop_v2.yaml": configMap("keys", ""), "typo.yaml": "{", "empty.yaml": "\n"} {
		t.Run(name, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				c.install("shop.yaml", configMap("keys", ""))
				c.writeManifestFile(name, text)
				c.uninstall("shop.yaml")
				c.wantHistory("+ConfigMap/keys")
				if name != "store.yaml" {
					c.wantState("shop", Applied, "its file is gone")
					must(c.T, os.Rename(c.manifestPath(name), c.manifestPath("store.yaml")))
					c.install("store.yaml", configMap("keys", ""))
				}
				c.wantState("shop", "", "")
				c.wantHistory("")
				c.uninstall("store.yaml")
				c.wantHistory("-ConfigMap/keys")
			})
		})
	}
}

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
		if c.watcher.SyncAll(c.Context(), "") == nil {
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
		if c.watcher.SyncAll(c.Context(), "") == nil {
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
		must(c.T, c.watcher.SyncAll(c.Context(), "shop"))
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
		c.install("store.yaml", configMap("a", ""))
		c.wantState("shop", Applied, "no peer has its manifests")
		c.wantState("store", Applied, "is in each of shop, store")
	})
}

func TestDirectory_AppliedFileBecomesUnreadable(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		must(c.T, os.Chmod(c.manifestPath("shop.yaml"), 0))
		must(c.T, withoutPermissionOverride(func() error { return c.watcher.SyncAll(c.Context(), "") }))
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

func TestDirectory_RenameToIgnoredNameKeepsApplication(t *testing.T) {
	for to, from := range map[string]string{"shop.yaml.bak": "shop.yaml", "shop.off": "shop.yml", ".Shop.yaml": "Shop.yaml", "shop.old": "shop"} {
		t.Run(to, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				file := from
				if !isManifest(from) {
					must(c.T, os.Mkdir(c.manifestPath(from), 0o700))
					file += "/a.yaml"
				}
				c.install(file, configMap("a", ""))
				must(c.T, os.Rename(c.manifestPath(from), c.manifestPath(to)))
				c.syncDirectory()
				c.wantHistory("+ConfigMap/a")
				c.wantState("shop", Applied, "controld applications remove shop")
				must(c.T, c.watcher.Remove(c.Context(), "shop", false))
				c.settle()
				c.wantHistory("-ConfigMap/a")
			})
		})
	}
}

func TestDirectory_EarlierBackupDoesNotPreventRemoval(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.writeManifestFile("shop.yaml~", configMap("a", ""))
		c.install("shop.yaml", configMap("a", ""))
		c.uninstall("shop.yaml")
		c.wantHistory("+ConfigMap/a -ConfigMap/a")
	})
}

func TestDirectory_ManyIgnoredFilesDoNotHideARename(t *testing.T) {
	for _, renamed := range [][]string{{"a"}, {"z"}, {"k", "z"}, {"a", "j", "z"}, strings.Split("abcdefghijkz", "")} {
		withTestCluster(t, func(c *testCluster) {
			must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
			c.writeManifestFile("shop/kept.yaml", configMap("kept", ""))
			for _, name := range strings.Split("abcdefghijkz", "") {
				extension := ".jsonnet"
				if slices.Contains(renamed, name) {
					extension = ".yaml"
				}
				c.writeManifestFile("shop/"+name+extension, configMap(name, ""))
			}
			c.syncDirectory()
			c.takeHistory()
			for _, name := range renamed {
				must(c.T, os.Rename(c.manifestPath("shop/"+name+".yaml"), c.manifestPath("shop/"+name+".yaml.off")))
			}
			c.syncDirectory()
			c.wantHistory("")
			c.wantState("shop", Broken, "ignored name")
		})
	}
}

func TestDirectory_ManyIgnoredFilesDoNotPreventPruning(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
		for _, name := range strings.Split("abcdefghijkl", "") {
			c.writeManifestFile("shop/"+name+".yaml.j2", "name: {{ name }}")
		}
		for _, name := range []string{"w", "x", "z"} {
			c.writeManifestFile("shop/"+name+".yaml", configMap(name, ""))
		}
		c.syncDirectory()
		c.takeHistory()
		c.uninstall("shop/x.yaml")
		c.wantHistory("-ConfigMap/x")
		must(c.T, os.Rename(c.manifestPath("shop/z.yaml"), c.manifestPath("shop/z.yaml.off")))
		c.syncDirectory()
		c.wantState("shop", Broken, "z.yaml.off has an ignored name")
		before := c.scanIgnoredFiles()
		c.uninstall("shop/z.yaml.off")
		c.wantHistory("-ConfigMap/z")
		if c.scanIgnoredFiles() == before {
			c.Error("got the same fingerprint after the renamed file was removed, want a change that starts a sync")
		}
	})
}

func TestDirectory_EditOfAnyIgnoredFileStartsASync(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
		names := strings.Split("abcdefghij", "")
		for _, name := range names {
			c.writeManifestFile("shop/"+name+".yaml.off", configMap(name, ""))
		}
		for _, name := range names {
			before := c.scanIgnoredFiles()
			c.writeManifestFile("shop/"+name+".yaml.off", "# removed")
			if c.scanIgnoredFiles() == before {
				c.Errorf("got the same fingerprint after an edit of %s.yaml.off, want a change", name)
			}
		}
	})
}

func TestDirectory_IgnoredFilesPastTheSizeLimitPruneNothing(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
		for _, name := range strings.Split("abcdefghi", "") {
			c.writeManifestFile("shop/"+name+".json.1", "{")
		}
		c.writeManifestFile("shop/x.yaml", configMap("x", ""))
		c.install("shop/z.yaml", configMap("z", ""))
		c.takeHistory()
		must(c.T, os.Truncate(c.manifestPath("shop/b.json.1"), maxManifestSize))
		c.uninstall("shop/z.yaml")
		c.wantHistory("")
		c.wantState("shop", Broken, "move them elsewhere")
	})
}

func TestDirectory_RenameInSubdirectoryPrunesNothing(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
		for _, file := range []string{"a.yaml", "b.yaml~", "b.yaml", "c.yaml", "d.yaml"} {
			c.writeManifestFile("shop/"+file, configMap(file[:1], ""))
		}
		c.syncDirectory()
		c.takeHistory()
		for from, to := range map[string]string{"shop/b.yaml": "shop/b.yaml.bak", "shop/c.yaml": "shop/c.yaml.off"} {
			must(c.T, os.Rename(c.manifestPath(from), c.manifestPath(to)))
			c.syncDirectory()
			c.wantHistory("")
			c.wantState("shop", Broken, "ignored name")
		}
		must(c.T, os.Rename(c.manifestPath("shop/c.yaml.off"), c.manifestPath("shop/c.yaml")))
		for _, suffix := range []string{"~", "-disabled", "_old", ".bak.1", ".bak~"} {
			must(c.T, os.Rename(c.manifestPath("shop/d.yaml"), c.manifestPath("shop/d.yaml"+suffix)))
			c.syncDirectory()
			c.wantHistory("")
			c.wantState("shop", Broken, "ignored name")
			must(c.T, os.Rename(c.manifestPath("shop/d.yaml"+suffix), c.manifestPath("shop/d.yaml")))
		}
		before := c.scanIgnoredFiles()
		c.uninstall("shop/b.yaml.bak")
		c.wantHistory("-ConfigMap/b") // The backup of an earlier version does not prevent that.
		c.wantState("shop", Applied, "")
		if c.scanIgnoredFiles() == before {
			c.Error("got the same fingerprint after the renamed file was removed, want a change that starts a sync")
		}
	})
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

func (c *testCluster) scanIgnoredFiles() string {
	entries, err := scanDirectory(c.watcher.Dir)
	must(c.T, err)
	return ignoredFilesFingerprint(entries)
}
