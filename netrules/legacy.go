package netrules

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/coreos/go-iptables/iptables"
)

// keepLegacy keeps the Tail in the table filter of before nf_tables, which netlink does not reach, if somebody has made
// that table: the program would make it by looking.
func (t Tail) keepLegacy() error {
	names, _ := os.ReadFile("/proc/thread-self/net/" + t.Family.ip() + "_tables_names") // missing without the module
	if !slices.Contains(strings.Fields(string(names)), "filter") {
		return nil
	}
	program := t.Family.ip() + "tables-legacy"
	path, err := exec.LookPath(program)
	if err != nil {
		return nil // then no firewall of this host writes there
	}
	ipt, err := iptables.New(iptables.Path(path), iptables.Timeout(10))
	if err == nil {
		err = t.writeLegacy(ipt)
	}
	if err != nil {
		return fmt.Errorf("%s chain %s: %w", program, t.Chain, err)
	}
	return nil
}

func (t Tail) writeLegacy(ipt *iptables.IPTables) error {
	if len(t.Rules) > 0 {
		if err := t.fillLegacy(ipt); err != nil {
			return err
		}
	}
	lines, err := ipt.List("filter", t.Hook)
	if err != nil {
		return err
	}
	at, surplus := t.place(parseLegacy(lines), func(chain string) []kernelRule {
		lines, _ := ipt.List("filter", chain) // no chain, but a target such as LOG
		return parseLegacy(lines)
	})
	if at >= 0 {
		if err := ipt.Insert("filter", t.Hook, at+1, t.jump().arguments()...); err != nil {
			return err
		}
	}
	for _, i := range slices.Backward(surplus) {
		if at >= 0 && i >= at {
			i++
		}
		if err := ipt.DeleteById("filter", t.Hook, i+1); err != nil {
			return err
		}
	}
	if len(t.Rules) == 0 {
		return ipt.ClearAndDeleteChain("filter", t.Chain)
	}
	return nil
}

// fillLegacy gives the chain its rules. There are no transactions: the new ones come before the old ones go.
func (t Tail) fillLegacy(ipt *iptables.IPTables) error {
	lines, err := ipt.List("filter", t.Chain)
	if err != nil {
		if err := ipt.NewChain("filter", t.Chain); err != nil {
			return err
		}
	}
	old := len(parseLegacy(lines))
	lacks := func(r Rule) bool {
		is, err := ipt.Exists("filter", t.Chain, r.arguments()...)
		return err != nil || !is
	}
	if old == len(t.Rules) && !slices.ContainsFunc(t.Rules, lacks) {
		return nil
	}
	for _, r := range t.Rules {
		if err := ipt.Append("filter", t.Chain, r.arguments()...); err != nil {
			return err
		}
	}
	for range old {
		if err := ipt.DeleteById("filter", t.Chain, 1); err != nil {
			return err
		}
	}
	return nil
}

// withModules names the matches that String leaves out.
var withModules = strings.NewReplacer("! --mark", "-m mark ! --mark", "--mark", "-m mark --mark",
	"! --ctstate", "-m conntrack ! --ctstate", "--ctstate", "-m conntrack --ctstate")

// arguments is a rule of a Tail for the program.
func (r Rule) arguments() []string {
	comment := r.Comment
	r.Comment = ""
	args := strings.Fields(withModules.Replace(r.String()))
	if comment != "" {
		args = append(args, "-m", "comment", "--comment", comment)
	}
	return args
}

// printedComment is what iptables -S prints of a comment.
var printedComment = regexp.MustCompile(`-m comment --comment ("(?:[^"\\]|\\.)*"|\S+) `)

// parseLegacy reads the lines of iptables -S CHAIN.
func parseLegacy(lines []string) (rules []kernelRule) {
	for _, line := range lines {
		w := strings.Fields(printedComment.ReplaceAllString(line, ""))
		if len(w) < 2 || w[0] != "-A" {
			continue
		}
		var r kernelRule
		if j := slices.IndexFunc(w[:len(w)-1], func(s string) bool { return s == "-j" || s == "-g" }); j >= 0 {
			verb, ok := map[string]Verb{"ACCEPT": Accept, "DROP": Drop, "REJECT": Reject, "RETURN": Return}[w[j+1]]
			if !ok {
				verb, r.jump = Jump, w[j+1]
			}
			if j == 2 {
				r.always = verb
			}
		}
		rules = append(rules, r)
	}
	return rules
}
