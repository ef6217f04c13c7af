package netrules

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/coreos/go-iptables/iptables"
)

// ensureLegacy installs the chain in the iptables-legacy filter table, which netlink cannot reach. It first checks in
// /proc that the table exists, because running iptables-legacy would create it.
func (t TailChain) ensureLegacy() error {
	if !hasLegacyTable(t.Family, "filter") {
		return nil
	}
	program := t.Family.nftName() + "tables-legacy"
	path, err := exec.LookPath(program)
	if err != nil {
		return nil // Without the binary, no firewall on this host uses the legacy table.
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

func (t TailChain) writeLegacy(ipt *iptables.IPTables) error {
	if len(t.Rules) > 0 {
		if err := t.writeLegacyRules(ipt); err != nil {
			return err
		}
	}
	lines, err := ipt.List("filter", t.Hook)
	if err != nil {
		return err
	}
	at, surplus := t.findJumpPosition(parseLegacy(lines), func(chain string) []kernelRule {
		lines, _ := ipt.List("filter", chain) // fails for a target such as LOG, which is not a chain
		return parseLegacy(lines)
	})
	if at >= 0 {
		if err := ipt.Insert("filter", t.Hook, at+1, t.jumpRule().iptablesArgs()...); err != nil {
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

// writeLegacyRules sets the chain's rules. There are no transactions, so it adds the new rules before deleting the old
// ones.
func (t TailChain) writeLegacyRules(ipt *iptables.IPTables) error {
	lines, err := ipt.List("filter", t.Chain)
	if err != nil {
		if err := ipt.NewChain("filter", t.Chain); err != nil {
			return err
		}
	}
	old := len(parseLegacy(lines))
	missing := func(r Rule) bool {
		exists, err := ipt.Exists("filter", t.Chain, r.iptablesArgs()...)
		return err != nil || !exists
	}
	if old == len(t.Rules) && !slices.ContainsFunc(t.Rules, missing) {
		return nil
	}
	for _, r := range t.Rules {
		if err := ipt.Append("filter", t.Chain, r.iptablesArgs()...); err != nil {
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

// matchModuleReplacer adds the -m options that Rule.String omits.
var matchModuleReplacer = strings.NewReplacer("! --mark", "-m mark ! --mark", "--mark", "-m mark --mark",
	"! --ctstate", "-m conntrack ! --ctstate", "--ctstate", "-m conntrack --ctstate")

// iptablesArgs returns the iptables command-line arguments for a rule of a TailChain.
func (r Rule) iptablesArgs() []string {
	comment := r.Comment
	r.Comment = ""
	args := strings.Fields(matchModuleReplacer.Replace(r.String()))
	if comment != "" {
		args = append(args, "-m", "comment", "--comment", comment)
	}
	return args
}

// iptablesCommentPattern matches a comment in the output of iptables -S.
var iptablesCommentPattern = regexp.MustCompile(`-m comment --comment ("(?:[^"\\]|\\.)*"|\S+) `)

// parseLegacy reads the lines of iptables -S CHAIN.
func parseLegacy(lines []string) (rules []kernelRule) {
	for _, line := range lines {
		w := strings.Fields(iptablesCommentPattern.ReplaceAllString(line, ""))
		if len(w) < 2 || w[0] != "-A" {
			continue
		}
		var r kernelRule
		if j := slices.IndexFunc(w[:len(w)-1], func(s string) bool { return s == "-j" || s == "-g" }); j >= 0 {
			verb, ok := map[string]Verb{"ACCEPT": Accept, "DROP": Drop, "REJECT": Reject, "RETURN": Return}[w[j+1]]
			if !ok {
				verb, r.jumpTarget = Jump, w[j+1]
			}
			if j == 2 {
				r.unconditionalVerdict = verb
			}
		}
		rules = append(rules, r)
	}
	return rules
}
