package nodeagent

import (
	"os"
	"testing"
)

// Log directories that an older noded created with mode 0700 become readable for log collectors. Other modes are kept.
func TestLogDirs_MadeReadableAfterUpgrade(t *testing.T) {
	n := agentOn(t, newHost(t), t.TempDir())
	n.cfg.LogLinksDir = t.TempDir() + "/containers"
	n.rewire()
	for d, mode := range map[string]os.FileMode{n.cfg.LogLinksDir: 0o700, n.cfg.PodLogsDir: 0o700, n.cfg.PodLogsDir + "/p": 0o700, n.cfg.PodLogsDir + "/p/c": 0o700, n.cfg.PodLogsDir + "/.ended": 0o700, n.cfg.PodLogsDir + "/q": 0o750} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(d, mode); err != nil {
			t.Fatal(err)
		}
	}
	n.logs.openLogs()
	for d, want := range map[string]os.FileMode{n.cfg.LogLinksDir: 0o755, n.cfg.PodLogsDir: 0o755, n.cfg.PodLogsDir + "/p": 0o755, n.cfg.PodLogsDir + "/p/c": 0o755, n.cfg.PodLogsDir + "/.ended": 0o700, n.cfg.PodLogsDir + "/q": 0o750} {
		if fi, err := os.Stat(d); err != nil || fi.Mode().Perm() != want {
			t.Errorf("%s: got mode %v and error %v, want %v", d, fi.Mode(), err, want)
		}
	}
}

// Log collectors mount the directories before any pod of the node has written a log.
func TestLogDirs_CreatedAtStartup(t *testing.T) {
	n := agentOn(t, newHost(t), t.TempDir())
	n.cfg.LogLinksDir = t.TempDir() + "/log/containers"
	n.rewire()
	n.logs.openLogs()
	for _, d := range []string{n.cfg.LogLinksDir, n.cfg.PodLogsDir} {
		if fi, err := os.Stat(d); err != nil || fi.Mode().Perm() != 0o755 {
			t.Errorf("%s: got error %v or a wrong mode, want a directory with mode 0755", d, err)
		}
	}
}
