//go:build system

package wide

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// commandLine is a command with a text of its output. In args, NEW stands for a file that does not exist yet, SNAPSHOT for a
// snapshot of the same side, and NAME for a Deployment in listNamespace.
type commandLine struct {
	tool plane.Tool // the zero value means controld
	args string
	want string
	// warns allows the exit code 2, with which a check reports its findings. The benchmark's cluster has no real nodes.
	warns bool
}

var (
	saveSnapshot     = commandLine{args: "snapshot save NEW", want: "revision"}
	saveEtcdSnapshot = commandLine{tool: plane.Etcdctl, args: "snapshot save NEW", want: "Snapshot saved"}
	etcdSnapshotInfo = commandLine{tool: plane.Etcdutl, args: "snapshot status SNAPSHOT -w json", want: "totalKey"}
	// oneRead is the baseline of the commands that have no equivalent.
	oneRead = commandLine{tool: plane.Kubectl, args: "get namespaces", want: listNamespace}
)

func commandCases() (all []benchCase) {
	for _, c := range []struct{ ours, baseline commandLine }{
		{commandLine{args: "version -o json", want: `"version"`}, commandLine{tool: plane.Kubectl, args: "version --client", want: "Client Version"}},
		{commandLine{args: "status", want: "ours-1", warns: true}, commandLine{tool: plane.Kubectl, args: "get nodes", want: plane.NodeName(0)}},
		{commandLine{args: "member list", want: "ours-1"}, commandLine{tool: plane.Etcdctl, args: "member list", want: "started"}},
		{saveSnapshot, saveEtcdSnapshot},
		{commandLine{args: "snapshot inspect SNAPSHOT -o json", want: "revision"}, etcdSnapshotInfo},
		{commandLine{args: "snapshot verify SNAPSHOT", want: "eployment"}, etcdSnapshotInfo},
		{commandLine{args: "token", want: "noded join"}, commandLine{tool: plane.Kubectl, args: "create token default", want: "ey"}},
		{commandLine{args: "token list", want: "USES LEFT"}, commandLine{tool: plane.Kubectl, args: "get secrets -n " + workNamespace, want: "encrypted"}},
		{commandLine{args: "networks status", want: "10.96.0.0/16"}, commandLine{tool: plane.Kubectl, args: "get servicecidrs", want: "10.96.0.0/16"}},
		{commandLine{args: "why deployment NAME -n " + listNamespace, want: "paused"}, commandLine{tool: plane.Kubectl, args: "describe deployment NAME -n " + listNamespace, want: "Paused"}},
		{commandLine{args: "whatif node " + plane.NodeName(0), want: plane.NodeName(0)}, commandLine{tool: plane.Kubectl, args: "describe node " + plane.NodeName(0), want: "Non-terminated Pods"}},
		{commandLine{args: "applications list", want: "OBJECTS"}, oneRead},
		{commandLine{args: "certificates status", want: "apiserver"}, oneRead},
		{commandLine{args: "config export", want: "podCIDRs"}, oneRead},
		{commandLine{args: "dns status", want: "upstream"}, oneRead},
		{commandLine{args: "encryption status", want: "current"}, oneRead},
		{commandLine{args: "fencing status", want: "disabled"}, oneRead},
		{commandLine{args: "kubeconfig --user alice", want: "client-certificate-data"}, oneRead},
		{commandLine{args: "kubeconfig list", want: "system:masters"}, oneRead},
		{commandLine{args: "notify status", want: "channel"}, oneRead},
		{commandLine{args: "report -", want: "</html>"}, oneRead},
		{commandLine{args: "snapshot list", want: "REVISION"}, oneRead},
		{commandLine{args: "supply list", want: "ours-1"}, oneRead},
		{commandLine{args: "upgrade status", want: "no upgrade"}, oneRead},
	} {
		command := singleStep("controld "+c.ours.title(), "beside "+c.baseline.tool.Name()+" "+c.baseline.title(), func(t *testing.T, s *side) step {
			s.fill(t, deployment)
			s.fill(t, pod)
			if s.isBaseline {
				return c.baseline.step(t, s, saveEtcdSnapshot)
			}
			return c.ours.step(t, s, saveSnapshot)
		})
		command.clients, command.operations, command.byWallTime = 1, 1, true
		all = append(all, command)
	}
	return all
}

// title returns the words of the command before its first operand or flag.
func (c commandLine) title() string {
	words := strings.Fields(c.args)
	for i, word := range words {
		if strings.Trim(word, "abcdefghijklmnopqrstuvwxyz") != "" {
			return strings.Join(words[:i], " ")
		}
	}
	return c.args
}

// step runs the command. save takes the snapshot, if the command reads one.
func (c commandLine) step(t *testing.T, s *side, save commandLine) step {
	dir := t.TempDir()
	created, snapshot := filepath.Join(dir, "new.db"), filepath.Join(dir, "snapshot.db")
	if strings.Contains(c.args, "SNAPSHOT") {
		must(t, save.run(t, s, strings.NewReplacer("NEW", snapshot)))
	}
	operands := strings.NewReplacer("NEW", created, "SNAPSHOT", snapshot, "NAME", listedName(0))
	return step{
		run: func(int, int64) error { return c.run(t, s, operands) },
		verify: func(int) {
			if strings.Contains(c.args, "NEW") {
				must(t, os.Remove(created))
			}
		},
	}
}

func (c commandLine) run(t *testing.T, s *side, operands *strings.Replacer) error {
	args := strings.Fields(c.args)
	for i := range args {
		args[i] = operands.Replace(args[i])
	}
	command := s.Controld(t.Context(), args...)
	if c.tool != (plane.Tool{}) {
		command = s.Command(t.Context(), c.tool, args...)
	}
	output, err := command.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && c.warns && exit.ExitCode() == 2 {
		err = nil
	}
	return checkOutput(command, output, err, c.want)
}
