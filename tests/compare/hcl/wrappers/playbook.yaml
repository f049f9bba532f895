- hosts: localhost
  gather_facts: false
  module_defaults:
    community.general.terraform:
      project_path: "{{ project }}"
      binary_path: "{{ binary }}"
      force_init: true
      complex_vars: true
  tasks:
    - name: Check mode reports the creates
      community.general.terraform:
      check_mode: true
      register: result
      failed_when: result is failed or result is not changed or result.diff.after.data | length != 2

    - name: The first run changes, so check mode created nothing
      community.general.terraform:
      register: first
      failed_when: first is failed or first is not changed or first.outputs.names.value != ["a"]

    - name: The second run changes nothing
      community.general.terraform:
      register: result
      failed_when: result is failed or result is changed or result.outputs != first.outputs

    - name: Another workspace has its own objects
      community.general.terraform:
        workspace: blue
        variables: { names: [a, b] }
      register: result
      failed_when: result is failed or not result.outputs.ids.value.b.startswith("blue-")

    - name: check_destroy stops a plan that deletes an object
      community.general.terraform:
        workspace: blue
        check_destroy: true
      register: result
      failed_when: "'would destroy' not in result.msg | default('')"

    - name: The workspace is destroyed
      community.general.terraform:
        workspace: blue
        state: absent
      register: result
      failed_when: result is failed or "3 destroyed" not in result.stdout

    - name: The default workspace is untouched
      community.general.terraform:
      register: result
      failed_when: result is failed or result is changed or result.outputs != first.outputs

    - name: The default workspace is destroyed
      community.general.terraform:
        state: absent
      register: result
      failed_when: result is failed or result is not changed or result.outputs != {}

    - name: Destroying again changes nothing
      community.general.terraform:
        state: absent
      register: result
      failed_when: result is failed or result is changed
