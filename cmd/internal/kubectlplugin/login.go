package kubectlplugin

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// loginResult is what `kubectl tripod login -o json` prints.
type loginResult struct {
	User       string    `json:"user"`
	Groups     []string  `json:"groups"`
	Expires    time.Time `json:"expires"`
	Kubeconfig string    `json:"kubeconfig"`
	Context    string    `json:"context"`
}

func loginCommand(source apiSource) *cobra.Command {
	var caHash string
	var passwordFromStdin bool
	c := cli.Changing(&cobra.Command{
		Use:   "login [NAME]",
		Short: "Log in with your password from the site's directory",
		Long: "Check your password against the site's LDAP server or Active Directory, and put a\n" +
			"certificate for one working day into your kubeconfig, as its current context. The\n" +
			"private key is created on this machine and never leaves it.\n\n" +
			"The first login needs --server and --ca-hash, which `controld login` shows an\n" +
			"administrator. Later ones renew the current context, or the one in --context.",
		Example: `  kubectl tripod login ann --server 192.0.2.10 --ca-hash HASH -n shop
  kubectl tripod login`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := rejectConnectionFlags(c); err != nil {
				return err
			}
			file, err := openLoginFile(source)
			if err != nil {
				return err
			}
			site, err := file.findSite(c.Flag("server").Value.String(), caHash, c.Flag("context").Value.String())
			if err != nil {
				return err
			}
			request, err := readCredentials(c, site, cmp.Or(strings.Join(args, ""), site.lastName), passwordFromStdin)
			if err != nil {
				return err
			}
			issued, err := logIn(c.Context(), site, request)
			if err != nil {
				return err
			}
			result, err := file.save(site, issued, c.Flag("namespace").Value.String())
			if err != nil {
				return err
			}
			return cli.Print(c, result, cli.Text("Logged in as %s until %s.\nGroups: %s\nThe current context in %s is %s.\n", result.User,
				result.Expires.Local().Format("2006-01-02 15:04 MST"), cmp.Or(strings.Join(result.Groups, ", "), "none"), result.Kubeconfig, result.Context))
		},
	})
	cli.AddOutputFlag(c)
	c.Flags().StringVar(&caHash, "ca-hash", "", "hash of the cluster's CA, which proves that --server is your cluster")
	c.Flags().BoolVar(&passwordFromStdin, "password-stdin", false, "read the password from the first line of standard input")
	return c
}

// rejectConnectionFlags refuses those of kubectl's flags that would put a password into the process list, weaken the
// check of the server, or be ignored.
func rejectConnectionFlags(c *cobra.Command) (err error) {
	if c.Flag("password").Changed {
		return errors.New("other users of this machine can see --password: leave it out to be asked, or use --password-stdin")
	}
	c.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains([]string{"kubeconfig", "context", "namespace", "server"}, f.Name) {
			err = fmt.Errorf("login does not take --%s: give your name as an argument, and identify the cluster with --server and --ca-hash", f.Name)
		}
	})
	return err
}

// credential is the outcome of a login.
type credential struct {
	loginapi.Response
	leaf   *x509.Certificate
	keyPEM []byte
}

func logIn(ctx context.Context, site loginSite, request loginapi.Request) (credential, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return credential{}, err
	}
	if request.CSR, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key); err != nil {
		return credential{}, err
	}
	client := &http.Client{
		Transport: &http.Transport{TLSClientConfig: site.tls, Proxy: site.proxy, DisableKeepAlives: true}, Timeout: time.Minute,
		// A redirect would send the password elsewhere.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	var issued credential
	if issued.Response, err = hostapi.Call(ctx, hostapi.Endpoint{Client: client, URL: "https://" + site.address}, loginapi.LoginRoute, request); err != nil {
		return credential{}, explainLoginError(site, err)
	}
	if issued.leaf, err = pki.ParseCert([]byte(issued.Certificate)); err != nil {
		return credential{}, fmt.Errorf("read the server's answer: %w", err)
	}
	if !key.PublicKey.Equal(issued.leaf.PublicKey) || !strings.HasPrefix(issued.leaf.Subject.CommonName, loginapi.Prefix) {
		return credential{}, errors.New("the server has answered with somebody else's certificate")
	}
	issued.keyPEM, err = pki.EncodeKey(key)
	return issued, err
}

func explainLoginError(site loginSite, err error) error {
	switch {
	case errors.Is(err, pki.ErrWrongCluster), errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%s does not have the expected CA, so the password was not sent: ask an administrator for the command that `controld login` prints", site.address)
	case errors.Is(err, hostapi.ErrUnsupported), hasStatus(err, http.StatusUnauthorized):
		return errors.New("the server does not offer logins: upgrade Tripod on all peers, or ask an administrator for a kubeconfig")
	}
	return errors.New(health.Printable(err.Error()))
}
