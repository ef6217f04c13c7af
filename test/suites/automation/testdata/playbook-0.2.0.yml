- hosts: peers:nodes
  gather_facts: false
  vars:
    first: "{{ groups.peers[0] }}"
    server: "{{ (hostvars[first].init.stdout | from_json).address }}"
    secrets: "{{ playbook_dir }}/secrets"
    peer_token: "tripod1.peer.{{ lookup('password', secrets ~ '/peer-id length=6', secrets ~ '/peer length=16', chars=alphabet, wantlist=true) | join('.') }}"
    node_token: "tripod1.node.{{ lookup('password', secrets ~ '/node-id length=6', secrets ~ '/node length=16', chars=alphabet, wantlist=true) | join('.') }}"
    alphabet: [ascii_lowercase, digits]
  environment: {DEBIAN_FRONTEND: noninteractive}
  tasks:
  - block:
    - when: inventory_hostname == first
      block:
      - name: Create a directory for the bundle
        file: {path: /srv/tripod, state: directory, mode: "0755"}
      - name: Unpack the bundle
        unarchive: {src: "{{ bundle }}", dest: /srv/tripod, extra_opts: [--strip-components=1], creates: /usr/bin/controld}
      - name: Install controld from the bundle
        command: {cmd: /srv/tripod/setup --install controld tripod-kubectl, creates: /usr/bin/controld}
      - name: Create the cluster
        command:
          cmd: >-
            controld init -o json --token-file - --recovery-key-file /root/recovery.key
            --vip {{ vip }} --load-balancer-addresses {{ load_balancer_addresses }}
          stdin: "{{ peer_token }}\n{{ node_token }}"
        no_log: true
        register: init
        changed_when: init.rc == 0 and (init.stdout | from_json).changed
      - name: Fetch the recovery key
        fetch: {src: /root/recovery.key, dest: "{{ secrets }}/", flat: true}
        no_log: true
        when: "'recoveryKeyFile' in init.stdout | from_json"
        register: fetched
      - name: Protect the fetched key
        file: {path: "{{ secrets }}/recovery.key", mode: "0600"}
        delegate_to: localhost
        become: false
        when: fetched is not skipped
      - name: Delete the recovery key from the host
        file: {path: /root/recovery.key, state: absent}
      - name: Load the bundle into the supply
        command: {cmd: controld supply add /srv/tripod, creates: /etc/apt/tripod-supply/ca.crt}

    - name: Look for installed packages
      find: {paths: /usr/bin, patterns: [controld, noded]}
      register: installed
    - when: installed.matched < group_names | intersect(['peers', 'nodes']) | length
      no_log: true
      block:
      - name: Get the apt setup command
        command: controld token --ttl 1h -o apt
        delegate_to: "{{ first }}"
        register: apt_setup
      - name: Point apt at the peers
        command: {cmd: sh, stdin: "{{ apt_setup.stdout }}"}

    - when: inventory_hostname in groups.peers[1:]
      block:
      - name: Install controld
        command: {cmd: apt-get install -y controld tripod-kubectl, creates: /usr/bin/controld}
      - name: Join as a peer
        command: {cmd: "controld join -o json --token-file - {{ server }}", stdin: "{{ peer_token }}"}
        throttle: 1
        no_log: true
        register: join
        changed_when: join.rc == 0 and (join.stdout | from_json).changed

    - when: inventory_hostname in groups.nodes
      block:
      - name: Install noded
        command: {cmd: apt-get install -y noded, creates: /usr/bin/noded}
      - name: Join as a node
        command: {cmd: "noded join -o json --token-file - {{ server }}", stdin: "{{ node_token }}"}
        no_log: true
        register: join
        changed_when: join.rc == 0 and (join.stdout | from_json).changed
    rescue:
    - name: Show the error, which no_log hides
      fail: {msg: "{{ ansible_failed_result.stderr | default(ansible_failed_result.msg) }}"}
