package applications

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var absenceTestPaths = []string{
	"shop.yaml", "shop.yml", "store.yaml", "shop.yaml.bak", "off", ".hidden.yaml", "Bad_Name.yaml",
	"web", "web.old", "web/a.yaml", "web/b.yaml", "web/a.yaml~", "web/sub/a.yaml", "db/a.yaml", "db/z.txt", "db",
}

// Files and directories are renamed, deleted, touched and copied between three peers. No file is edited.
func TestProperty_AbsenceDeletesNothing(t *testing.T) {
	type step struct {
		Action      string
		Peer, Peer2 int
		From, To    string
	}
	steps := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) step {
		return step{
			Action: rapid.SampledFrom([]string{"rename", "rename", "delete", "copy", "sync", "sync", "new directory", "new ID", "new leader"}).Draw(t, "action"),
			Peer:   rapid.SampledFrom([]int{0, 0, 0, 1, 2}).Draw(t, "peer"), Peer2: rapid.IntRange(0, 2).Draw(t, "other peer"),
			From: rapid.SampledFrom([]string{"shop.yaml", "store.yaml", "web", "web/a.yaml", "web/b.yaml", "db/a.yaml", "db"}).Draw(t, "from"),
			To:   rapid.SampledFrom(absenceTestPaths).Draw(t, "to"),
		}
	}), 1, 12)
	property.Check(t, 60, func(rt *rapid.T) {
		drawn, history := steps.Draw(rt, "steps"), ""
		withTestCluster(t, func(c *testCluster) {
			c.peers = map[string]string{"1": "one", "2": "two", "3": "three"}
			watchers := []*ManifestWatcher{c.watcher, c.newWatcher("2", c.TempDir()), c.newWatcher("3", c.TempDir())}
			// Each path only ever has one content, because other content under a known name is an edit.
			contents := map[string]string{"shop.yaml": configMap("shop", ""), "web/a.yaml": configMap("a", ""), "web/b.yaml": configMap("b", ""), "db/a.yaml": configMap("db", "")}
			for _, name := range slices.Sorted(maps.Keys(contents)) {
				must(c.T, os.MkdirAll(filepath.Dir(c.manifestPath(name)), 0o700))
				c.writeManifestFile(name, contents[name])
			}
			c.syncDirectory()
			c.takeHistory()
			for i, s := range drawn {
				c.watcher = watchers[s.Peer]
				switch s.Action {
				case "rename":
					copyUnlessEdit(c.T, contents, c.watcher.Dir, s.From, c.watcher.Dir, s.To)
					if s.From != s.To {
						_ = os.RemoveAll(c.manifestPath(s.From)) // The path may be below a file.
					}
				case "delete":
					_ = os.RemoveAll(c.manifestPath(s.From))
				case "copy":
					copyUnlessEdit(c.T, contents, c.watcher.Dir, s.From, watchers[s.Peer2].Dir, s.From)
				case "sync":
					c.syncDirectory()
				case "new directory":
					watchers[s.Peer] = c.newWatcher(c.watcher.ID, c.TempDir())
				case "new ID":
					id := fmt.Sprint("new-", i)
					c.peers[id] = c.peers[c.watcher.ID]
					delete(c.peers, c.watcher.ID)
					watchers[s.Peer] = c.newWatcher(id, c.watcher.Dir)
				case "new leader":
					c.stopLeader()
					c.startLeader()
				}
			}
			for _, c.watcher = range slices.Concat(watchers, watchers) {
				c.syncDirectory()
			}
			history = c.takeHistory()
		})
		if history != "" {
			rt.Fatalf("got the creations and deletions %q, want none", history)
		}
	})
}

// copyUnlessEdit copies the files at or below a path, except to names that have had other content or cannot be created.
func copyUnlessEdit(t *testing.T, contents map[string]string, fromDir, from, toDir, to string) {
	for _, name := range slices.Sorted(maps.Keys(contents)) {
		if name != from && !strings.HasPrefix(name, from+"/") {
			continue
		}
		target := to + strings.TrimPrefix(name, from)
		if earlier, known := contents[target]; known && earlier != contents[name] {
			continue
		}
		text, err := os.ReadFile(filepath.Join(fromDir, name))
		path := filepath.Join(toDir, target)
		if fi, statErr := os.Stat(path); err != nil || statErr == nil && fi.IsDir() || os.MkdirAll(filepath.Dir(path), 0o700) != nil {
			continue
		}
		must(t, os.WriteFile(path, text, 0o600))
		contents[target] = string(text)
	}
}

// The new file has any subset of the objects, and the old name is removed before or after the next scan.
func TestProperty_RemovingTheOldNameKeepsWhatTheNewOneHas(t *testing.T) {
	names := []string{"a", "b", "c", "d"}
	property.Check(t, 30, func(rt *rapid.T) {
		kept := rapid.SliceOfNDistinct(rapid.SampledFrom(names), 1, len(names), rapid.ID).Draw(rt, "kept")
		newFile := rapid.SampledFrom([]string{"a.yaml", "store.yaml", "store/all.yaml"}).Draw(rt, "new file")
		isScanned := rapid.Bool().Draw(rt, "scanned")
		var afterRename, history string
		withTestCluster(t, func(c *testCluster) {
			documents := func(names []string) (all []string) {
				for _, name := range names {
					all = append(all, configMap(name, ""))
				}
				return all
			}
			c.install("shop.yaml", documents(names)...)
			c.takeHistory()
			must(c.T, os.Remove(c.manifestPath("shop.yaml")))
			must(c.T, os.MkdirAll(filepath.Dir(c.manifestPath(newFile)), 0o700))
			c.writeManifestFile(newFile, documents(kept)...)
			if isScanned {
				c.syncDirectory()
			}
			afterRename = c.takeHistory()
			c.remove("shop")
			history = c.takeHistory()
		})
		var want []string
		for _, name := range slices.Backward(names) {
			if !slices.Contains(kept, name) {
				want = append(want, "-ConfigMap/"+name)
			}
		}
		if afterRename != "" || history != strings.Join(want, " ") {
			rt.Fatalf("got %q after the rename and %q after the removal, want nothing and %q", afterRename, history, want)
		}
	})
}

func TestAbsence_IsReportedWithTheNextStep(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""), configMap("b", ""))
		c.takeHistory()
		c.rename("shop.yaml", "off")
		c.syncDirectory()
		c.wantState("shop", Applied, "no peer has its manifests: install it again, or delete it with `controld applications remove shop`")
		c.install("store.yaml", configMap("a", ""))
		c.wantState("shop", Applied, "which keeps the objects that are also in store")
		c.uninstall("store.yaml")
		c.rename("off", "shop.yaml")
		c.syncDirectory()
		c.wantHistory("")
		if s := c.status("shop"); s.State != Applied || s.Problem != "" {
			c.Errorf("after the file is back: got %+v, want applied without a problem", s)
		}
	})
}

func TestAbsence_RenamedFileTakesOver(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", "old: x"), configMap("b", ""))
		c.takeHistory()
		c.rename("shop.yaml", "store.yaml")
		c.syncDirectory()
		c.wantHistory("")
		c.wantState("shop", "", "")
		c.install("store.yaml", configMap("a", "new: x"))
		c.wantField("ConfigMap/a", "data", "map[new:x]")
		c.wantHistory("-ConfigMap/b")
	})
}

func TestAbsence_RenamedFileChangesItsNamespace(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		const namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {tier: %s}}}"
		c.install("shop.yaml", fmt.Sprintf(namespace, "test"))
		c.rename("shop.yaml", "store.yaml")
		c.install("store.yaml", fmt.Sprintf(namespace, "live"))
		c.wantState("store", Applied, "")
		c.wantField("Namespace/shop", "metadata.labels.tier", "live")
	})
}

func TestAbsence_ReturningFileDoesNotRollBack(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.peers["2"] = "two"
		first, second := c.watcher, c.newWatcher("2", c.TempDir())
		c.install("shop.yaml", configMap("a", ""))
		c.rename("shop.yaml", "off")
		c.syncDirectory()
		c.watcher = second
		c.install("shop.yaml", configMap("a", ""), configMap("b", ""))
		c.watcher = first
		c.rename("off", "shop.yaml")
		c.syncDirectory()
		c.wantHistory("+ConfigMap/a +ConfigMap/b")
	})
}

func (c *testCluster) installSubdirectory() {
	must(c.T, os.Mkdir(c.manifestPath("shop"), 0o700))
	c.writeManifestFile("shop/a.yaml", configMap("a", ""), configMap("a2", ""))
	c.install("shop/b.yaml", configMap("b", ""))
	c.takeHistory()
}

func TestAbsence_InSubdirectory(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installSubdirectory()
		c.rename("shop/b.yaml", "shop/c.yaml")
		c.install("shop/a.yaml", configMap("a", ""))
		c.wantHistory("-ConfigMap/a2")

		c.rename("shop/c.yaml", "shop/off")
		c.install("shop/a.yaml", configMap("a", "v: '2'"))
		c.wantState("shop", Broken, c.manifestPath("shop/c.yaml")+" is missing and no other file has its ConfigMap default/b")
		c.wantHistory("")
		c.install("shop/c.yaml", "# removed")
		c.wantHistory("-ConfigMap/b")
		must(c.T, os.Remove(c.manifestPath("shop/c.yaml")))
		c.syncDirectory()
		c.wantState("shop", Applied, "")
	})
}

func TestAbsence_FileMovesToAnotherApplication(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installSubdirectory()
		c.rename("shop/b.yaml", "b.yaml")
		c.syncDirectory()
		c.wantState("shop", Applied, "")
		c.wantHistory("")
		c.uninstall("b.yaml")
		c.wantHistory("-ConfigMap/b")
	})
}

// dropFileIndex makes the record of shop look as if 0.2.0 had stored it.
func (c *testCluster) dropFileIndex() {
	secrets := c.kube.CoreV1().Secrets(metav1.NamespaceSystem)
	record, err := secrets.Get(c.Context(), secretPrefix+"shop", metav1.GetOptions{})
	must(c.T, err)
	delete(record.Annotations, filesAnnotation)
	_, err = secrets.Update(c.Context(), record, metav1.UpdateOptions{})
	must(c.T, err)
}

func TestAbsence_RecordWithoutFileIndex(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installSubdirectory()
		c.dropFileIndex()
		c.rename("shop/b.yaml", "off")
		c.syncDirectory()
		c.wantState("shop", Broken, "unknown whether its file was edited")
		c.rename("off", "shop/b.yaml")
		c.syncDirectory() // This adds the index.
		c.wantHistory("")
		c.install("shop/a.yaml", configMap("a", ""))
		c.wantHistory("-ConfigMap/a2")
	})
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""), configMap("b", ""))
		c.dropFileIndex()
		c.install("shop.yaml", configMap("a", ""))
		c.wantHistory("+ConfigMap/a +ConfigMap/b -ConfigMap/b")
	})
}

func TestRequestRemoval_ActsOnceAndOnlyWithoutTheFile(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		c.takeHistory()
		ctx, cancel := context.WithCancel(c.Context())
		defer cancel()
		go c.watcher.Run(ctx)
		must(c.T, RequestRemoval(c.watcher.Dir, "shop"))
		c.settle()
		must(c.T, os.Remove(c.manifestPath("shop.yaml")))
		c.settle()
		c.wantHistory("")
		must(c.T, RequestRemoval(c.watcher.Dir, "shop"))
		c.settle()
		c.wantHistory("-ConfigMap/a")
		if left := requestedRemovals(c.watcher.Dir); len(left) > 0 {
			c.Errorf("got the requests %q, want none", left)
		}
	})
}

// The application shop has replaced web, and then gives up their common object.
func TestAbsence_ApplicationWithoutAPeerIsNotAppliedAgain(t *testing.T) {
	for _, lost := range []string{"file", "peer"} {
		for _, change := range []string{"removal", "edit"} {
			t.Run(lost+"/"+change, func(t *testing.T) {
				withTestCluster(t, func(c *testCluster) {
					c.install("web.yaml", configMap("a", "v: old"))
					if lost == "file" {
						must(c.T, os.Remove(c.manifestPath("web.yaml")))
					} else {
						c.peers, c.watcher = map[string]string{"2": "two"}, c.newWatcher("2", c.TempDir())
					}
					c.install("shop.yaml", configMap("a, namespace: default", "v: new"), configMap("b", ""))
					c.takeHistory()
					if got := c.status("shop").SharedWith; !slices.Equal(got, []string{"web"}) {
						c.Errorf("got objects shared with %q, want web", got)
					}
					if change == "edit" {
						c.install("shop.yaml", configMap("b", ""))
						if got := c.status("shop").Warnings; len(got) != 1 || !strings.Contains(got[0], "also in application web") {
							c.Errorf("got the warnings %q, want one that names web", got)
						}
					}
					c.uninstall("shop.yaml")
					c.wantField("ConfigMap/a", "data.v", "new")
					c.wantHistory("-ConfigMap/b")
					c.remove("web")
					c.wantHistory("-ConfigMap/a")
				})
			})
		}
	}
}

// Another tool moves an object between two files, in two steps.
func TestRemove_StoresNoHalfFinishedEdit(t *testing.T) {
	for name, request := range map[string]func(*ManifestWatcher, context.Context) error{
		"Uninstall": func(w *ManifestWatcher, ctx context.Context) error { return w.Uninstall(ctx, "shop", false) },
		"Remove":    func(w *ManifestWatcher, ctx context.Context) error { return w.Remove(ctx, "shop", false) },
		"SyncAll":   (*ManifestWatcher).SyncAll,
	} {
		t.Run(name, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				c.install("shop.yaml", configMap("shop", ""))
				c.install("db.yaml", configMap("stays", ""), configMap("moves", ""))
				c.takeHistory()
				must(c.T, os.Remove(c.manifestPath("shop.yaml")))
				c.writeManifestFile("db.yaml", configMap("stays", ""))
				done := make(chan error, 1)
				go func() { done <- request(c.watcher, c.Context()) }()
				c.advanceClock(time.Second)
				c.writeManifestFile("cache.yaml", configMap("moves", ""))
				must(c.T, <-done)
				c.syncDirectory()
				if name == "SyncAll" {
					c.wantHistory("")
				} else {
					c.wantHistory("-ConfigMap/shop")
				}
			})
		})
	}
}

func TestRemove_FailsWhileFilesKeepChanging(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("shop", ""))
		must(c.T, os.Remove(c.manifestPath("shop.yaml")))
		done := make(chan error, 1)
		go func() { done <- c.watcher.Remove(c.Context(), "shop", false) }()
		for len(done) == 0 {
			c.writeManifestFile("db.yaml", configMap("db", ""))
		}
		if err := <-done; err == nil || !strings.Contains(err.Error(), "keep changing") {
			c.Errorf("got %v, want a refusal", err)
		}
		c.settle()
		c.wantHistory("+ConfigMap/shop")
	})
}

func TestUninstall_AnotherApplicationCannotBeStored(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("shop", ""))
		c.kube.PrependReactor("create", "secrets", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, errors.New("exceeded quota")
		})
		c.writeManifestFile("db.yaml", configMap("db", ""))
		c.uninstall("shop.yaml")
		c.wantHistory("+ConfigMap/shop -ConfigMap/shop")
	})
}
