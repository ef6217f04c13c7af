//go:build cluster

package site

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// TestReadme_InstallsAnApplicationBehindAnIngress runs every command of the README's installation on bare hosts.
func TestReadme_InstallsAnApplicationBehindAnIngress(t *testing.T) {
	s := newSite(t, "readme", "")
	section := s.readmeInstallation()
	url := strings.Replace(s.findInOutput(section, `http://192\.0\.2\.\d+/`), "192.0.2", s.Fleet.Net, 1)
	followReadme(s, parsePage(section), 0)

	s.step("the volume outlives the pod", func(s site) {
		before, oldPod := s.awaitVisit(url)
		s.Host(1).Run(s, "kubectl delete pod "+oldPod)
		if after, pod := s.awaitVisit(url); after <= before || pod == oldPod {
			s.Errorf("got visit %d from %s, want a visit after %d from a pod other than %s", after, pod, before, oldPod)
		}
	})
	s.step("the cluster is healthy", func(s site) {
		testbed.Await(s, "both status commands succeed", func() error {
			_, err := s.Host(1).Try("controld status; noded status")
			return err
		})
	})
}

func (s site) readmeInstallation() string {
	return s.findInOutput(readSourceFile(s.T, "README.md"), `(?s)\n## Install it\n.*?\n## `)
}

// followReadme also boots a number of spare hosts, and leaves them bare.
func followReadme(s site, page manualPage, spare int) {
	next := func(keyword string) commandBlock { return page.nextCommandBlock(s.T, keyword) }
	makeBundle, firstHost, otherHosts, applications := next("make bundle"), next("controld init"), next("apt-get install"), next("kubectl apply")
	page.requireAllRan(s.T)
	hosts := 3
	if testing.Short() {
		hosts = 2
		makeBundle = makeBundle.withReplacements(",prometheus", "", "bookworm,trixie", s.Local(s, `. /etc/os-release; echo "${FLEET_RELEASE:-$VERSION_CODENAME}"`))
		applications = applications.withReplacements(" tripod-prometheus", "")
	}
	applications.script = "unset KUBECONFIG\n" + applications.script // The README must set it itself.

	s.step("bundle", func(s site) { s.bootWithBundle(makeBundle, hosts+spare) })
	var printed string
	s.step("first host", func(s site) {
		printed = s.runBlock(firstHost.withReplacements("controld init", nodeSettings+"\ncontrold init"), 1)
	})
	s.step("other hosts", func(s site) {
		for host := 2; host <= hosts; host++ {
			s.Host(host).Run(s, s.findInOutput(printed, aptSetupLine))
			s.runBlock(otherHosts, host)
			if !testing.Short() {
				s.Host(host).Run(s, s.findInOutput(s.Host(1).Run(s, "controld token --role peer"), `controld join tripod1\..*`))
			}
			s.Host(host).Run(s, fmt.Sprintf("%s\n%s", nodeSettings, s.findInOutput(printed, `noded join tripod1\..*`)))
		}
	})
	s.step("applications", func(s site) { s.runBlock(applications, 1) })
}

// awaitVisit requests the example's page from outside the cluster, and returns the count and the pod that it names. The
// example's Service has only a cluster IP, so the page can come only through the Ingress.
func (s site) awaitVisit(url string) (count int, pod string) {
	s.Helper()
	client := s.HTTPClient(10 * time.Second)
	testbed.Await(s, "the Ingress serves the page", func() error {
		response, err := client.Get(url)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		if err == nil {
			_, err = fmt.Sscanf(string(page), "This is visit %d, served by the pod %s", &count, &pod)
		}
		if err != nil {
			return fmt.Errorf("got %s with %q: %w", response.Status, page, err)
		}
		return nil
	})
	return count, pod
}
