heat_template_version: 2021-04-16

description: >
  Thirty slow commands in three layers, for demonstrating failover: kill a member while the stack converges.

parameters:
  seconds:
    type: number
    default: 2
    description: Duration of each command, in seconds.

resources:
  layers:
    type: Anneal::Directory
    properties: { path: /tmp/anneal-slow, force: true }
  step_1_0:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-0", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-0
      delete: rmdir /tmp/anneal-slow/1-0
  step_1_1:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-1", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-1
      delete: rmdir /tmp/anneal-slow/1-1
  step_1_2:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-2", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-2
      delete: rmdir /tmp/anneal-slow/1-2
  step_1_3:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-3", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-3
      delete: rmdir /tmp/anneal-slow/1-3
  step_1_4:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-4", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-4
      delete: rmdir /tmp/anneal-slow/1-4
  step_1_5:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-5", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-5
      delete: rmdir /tmp/anneal-slow/1-5
  step_1_6:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-6", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-6
      delete: rmdir /tmp/anneal-slow/1-6
  step_1_7:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-7", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-7
      delete: rmdir /tmp/anneal-slow/1-7
  step_1_8:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-8", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-8
      delete: rmdir /tmp/anneal-slow/1-8
  step_1_9:
    type: Anneal::Command
    depends_on: layers
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/1-9", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/1-9
      delete: rmdir /tmp/anneal-slow/1-9
  step_2_0:
    type: Anneal::Command
    depends_on: step_1_0
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-0", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-0
      delete: rmdir /tmp/anneal-slow/2-0
  step_2_1:
    type: Anneal::Command
    depends_on: step_1_1
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-1", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-1
      delete: rmdir /tmp/anneal-slow/2-1
  step_2_2:
    type: Anneal::Command
    depends_on: step_1_2
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-2", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-2
      delete: rmdir /tmp/anneal-slow/2-2
  step_2_3:
    type: Anneal::Command
    depends_on: step_1_3
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-3", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-3
      delete: rmdir /tmp/anneal-slow/2-3
  step_2_4:
    type: Anneal::Command
    depends_on: step_1_4
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-4", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-4
      delete: rmdir /tmp/anneal-slow/2-4
  step_2_5:
    type: Anneal::Command
    depends_on: step_1_5
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-5", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-5
      delete: rmdir /tmp/anneal-slow/2-5
  step_2_6:
    type: Anneal::Command
    depends_on: step_1_6
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-6", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-6
      delete: rmdir /tmp/anneal-slow/2-6
  step_2_7:
    type: Anneal::Command
    depends_on: step_1_7
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-7", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-7
      delete: rmdir /tmp/anneal-slow/2-7
  step_2_8:
    type: Anneal::Command
    depends_on: step_1_8
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-8", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-8
      delete: rmdir /tmp/anneal-slow/2-8
  step_2_9:
    type: Anneal::Command
    depends_on: step_1_9
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/2-9", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/2-9
      delete: rmdir /tmp/anneal-slow/2-9
  step_3_0:
    type: Anneal::Command
    depends_on: step_2_0
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-0", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-0
      delete: rmdir /tmp/anneal-slow/3-0
  step_3_1:
    type: Anneal::Command
    depends_on: step_2_1
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-1", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-1
      delete: rmdir /tmp/anneal-slow/3-1
  step_3_2:
    type: Anneal::Command
    depends_on: step_2_2
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-2", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-2
      delete: rmdir /tmp/anneal-slow/3-2
  step_3_3:
    type: Anneal::Command
    depends_on: step_2_3
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-3", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-3
      delete: rmdir /tmp/anneal-slow/3-3
  step_3_4:
    type: Anneal::Command
    depends_on: step_2_4
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-4", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-4
      delete: rmdir /tmp/anneal-slow/3-4
  step_3_5:
    type: Anneal::Command
    depends_on: step_2_5
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-5", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-5
      delete: rmdir /tmp/anneal-slow/3-5
  step_3_6:
    type: Anneal::Command
    depends_on: step_2_6
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-6", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-6
      delete: rmdir /tmp/anneal-slow/3-6
  step_3_7:
    type: Anneal::Command
    depends_on: step_2_7
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-7", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-7
      delete: rmdir /tmp/anneal-slow/3-7
  step_3_8:
    type: Anneal::Command
    depends_on: step_2_8
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-8", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-8
      delete: rmdir /tmp/anneal-slow/3-8
  step_3_9:
    type: Anneal::Command
    depends_on: step_2_9
    properties:
      create: { str_replace: { template: "sleep SECONDS && mkdir /tmp/anneal-slow/3-9", params: { SECONDS: { get_param: seconds } } } }
      read: test -d /tmp/anneal-slow/3-9
      delete: rmdir /tmp/anneal-slow/3-9
