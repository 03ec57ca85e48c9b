//go:build long

package e2e

import (
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// TestDeployTools follows the recipes in contrib/docs/deploying.md. Each starts at release v1,
// deploys v2, fails to deploy v3, and returns to v2.
func TestDeployTools(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "curl", "nginx", "ssh", "sshd", "sudo", "ansible", "capistrano",
		"aardvark-dns", "docker-compose", "iptables", "netavark", "podman", "runc")
	lab.Lock(t)
	// The subtests mostly wait, so start them all. t.Parallel would run only one per CPU.
	var wg sync.WaitGroup
	for name, test := range map[string]func(*testing.T){
		"ssh": testSSHRecipe, "Ansible": testAnsibleRecipe, "Compose": testComposeRecipe,
		"Capistrano": testCapistranoRecipe, "Kamal": testKamalRecipe,
	} {
		wg.Go(func() { t.Run(name, test) })
	}
	wg.Wait()
}

func testSSHRecipe(t *testing.T) {
	s := newRecipeSite(t)
	s.runOnWebServers("install-release v1")
	deployWithSSHScript(s)
}

// deployWithSSHScript uses the manual's deploy.sh.
func deployWithSSHScript(s *recipeSite) {
	s.installRecipe(s.ci, "deploy.sh")
	s.startVisitors()
	withAgent := func(command string) string { return "ssh-agent sh -c 'ssh-add -q; " + command + "'" }
	s.wantSuccess(withAgent("./deploy.sh v2"))
	s.wantBadReleaseStopped(withAgent("./deploy.sh v3"))
	s.wantSuccess(withAgent("ssh -A deploy@web2 backhand rollback"))
	s.waitForRelease("v2")
}

func testAnsibleRecipe(t *testing.T) {
	const play = "LC_ALL=C.UTF-8 ANSIBLE_PIPELINING=1 ansible-playbook -i inventory -u deploy deploy.yml"
	s := newRecipeSite(t)
	s.runOnWebServers("install-release v1")
	s.installRecipe(s.ci, "deploy.yml")
	s.ci.run(`printf '%s\n' [web] web{1,2}' ansible_python_interpreter=/usr/bin/python3' >inventory`)
	s.startVisitors()
	s.wantSuccess(play + " -e version=v2")
	failed := s.wantBadReleaseStopped(play + " -e version=v3")
	s.wantSuccess(play + " -e version=v2 --limit " + failed)
}

func testComposeRecipe(t *testing.T) {
	s := newRecipeSite(t)
	var engines []*lab.Process
	for _, h := range s.web {
		cmd := exec.Command("nsenter", "--net=/run/netns/"+h.Namespace,
			"bash", "testdata/containers/enter.sh", t.TempDir(), "engine.sh")
		cmd.Env = append([]string{"DIST=/dev/null", "GOROOT=", "BUILD_IMAGE="}, scratchHostEnv...)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC, Unshareflags: syscall.CLONE_NEWNS,
		}
		engines = append(engines, lab.Start(t, cmd))
		s.installRecipe(h, "/srv/shop/compose.yaml", "/usr/local/bin/install-release")
	}
	for _, engine := range engines {
		if err := engine.WaitFor(t.Context(), "engine is up\n"); err != nil {
			t.Fatal(err)
		}
	}
	s.runOnWebServers(`sed -i '1a export DOCKER_HOST=tcp://127.0.0.1:2375' /usr/local/bin/install-release
		install-release v1`)
	deployWithSSHScript(s)
}

func testCapistranoRecipe(t *testing.T) {
	s := newRecipeSite(t)
	s.runOnWebServers(s.readTestdata("capistrano.sh"))
	s.installRecipe(s.ci, "config/deploy.rb")
	s.ci.run(`mkdir config/deploy
		echo 'require "capistrano/setup"; require "capistrano/deploy"
			require "capistrano/scm/git"; install_plugin Capistrano::SCM::Git' >Capfile
		echo 'set :application, "shop"; set :repo_url, "/srv/shop.git"; set :branch, ENV["BRANCH"]
			role :web, %w[deploy@web1 deploy@web2]' >config/deploy/production.rb`)
	s.startVisitors()
	s.wantSuccess("BRANCH=v2 cap production deploy")
	s.wantBadReleaseStopped("BRANCH=v3 cap production deploy")
	s.wantSuccess("cap production deploy:rollback")
}

func testKamalRecipe(t *testing.T) {
	s := newRecipeSite(t)
	s.runOnWebServers("install-release v1")
	s.installRecipe(s.ci, "config/deploy.yml")
	s.installRecipe(s.ci, ".kamal/hooks/pre-app-boot", ".kamal/hooks/post-app-boot")
	s.installFile(s.ci, "kamal", s.readTestdata("kamal"))
	s.startVisitors()
	s.wantSuccess("./kamal deploy v2")
	s.wantBadReleaseStopped("./kamal deploy v3")
	s.wantBadReleaseStopped("./kamal deploy v3 web2") // only pre-app-boot can stop this one in time
	s.wantSuccess("./kamal rollback v2")
}
