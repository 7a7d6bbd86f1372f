<configuration>
  <!-- One Region of Meridian for Pacemaker; examples/standby.md has the commands. Fencing is the cluster's own. -->
  <resources>
    <group id="meridian">
      <meta_attributes id="meridian-options">
        <!-- A machine that returns does not take the Region back, because every move is a pause. -->
        <nvpair id="meridian-stickiness" name="resource-stickiness" value="1000"/>
        <!-- Pacemaker forgets failures after this time. A machine on which a start has failed is then tried again. -->
        <nvpair id="meridian-forget" name="failure-timeout" value="30s"/>
      </meta_attributes>
      <primitive id="meridian-volume" class="ocf" provider="heartbeat" type="Filesystem">
        <instance_attributes id="meridian-volume-settings">
          <nvpair id="meridian-volume-device" name="device" value="/dev/drbd/by-res/meridian/0"/>
          <nvpair id="meridian-volume-directory" name="directory" value="/srv/meridian"/>
          <nvpair id="meridian-volume-fstype" name="fstype" value="ext4"/>
        </instance_attributes>
        <operations>
          <op id="meridian-volume-start" name="start" interval="0" timeout="60s"/>
          <op id="meridian-volume-stop" name="stop" interval="0" timeout="60s"/>
          <op id="meridian-volume-monitor" name="monitor" interval="20s" timeout="40s"/>
        </operations>
      </primitive>
      <primitive id="meridian-address" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="meridian-address-settings">
          <nvpair id="meridian-address-ip" name="ip" value="192.0.2.10"/>
        </instance_attributes>
        <operations>
          <op id="meridian-address-monitor" name="monitor" interval="10s" timeout="20s"/>
        </operations>
      </primitive>
      <!-- Only the process is watched. /readyz also fails while a Region catches up, which no move improves. -->
      <primitive id="meridian-node" class="systemd" type="meridian-node">
        <operations>
          <op id="meridian-node-start" name="start" interval="0" timeout="60s"/>
          <!-- Longer than the unit's TimeoutStopSec, because a stop that times out fences the machine. -->
          <op id="meridian-node-stop" name="stop" interval="0" timeout="160s"/>
          <op id="meridian-node-monitor" name="monitor" interval="2s" timeout="20s"/>
        </operations>
      </primitive>
    </group>
    <!-- Outside the group, because the node serves without this volume. It has no monitor: a recovery would end the node,
         which reports a failed folder itself. -->
    <primitive id="meridian-backup" class="ocf" provider="heartbeat" type="Filesystem">
      <instance_attributes id="meridian-backup-settings">
        <nvpair id="meridian-backup-device" name="device" value="/dev/drbd/by-res/meridian/1"/>
        <nvpair id="meridian-backup-directory" name="directory" value="/srv/meridian-backup"/>
        <nvpair id="meridian-backup-fstype" name="fstype" value="ext4"/>
      </instance_attributes>
      <meta_attributes id="meridian-backup-options">
        <!-- After one failed mount the node starts without it, whatever the cluster's start-failure-is-fatal says. -->
        <nvpair id="meridian-backup-attempts" name="migration-threshold" value="1"/>
        <nvpair id="meridian-backup-forget" name="failure-timeout" value="1min"/>
      </meta_attributes>
      <operations>
        <op id="meridian-backup-start" name="start" interval="0" timeout="20s"/>
        <op id="meridian-backup-stop" name="stop" interval="0" timeout="60s"/>
      </operations>
    </primitive>
    <!-- Without DRBD, remove this clone and the two constraints that name it, and name your own devices above. -->
    <clone id="meridian-drbd-clone">
      <meta_attributes id="meridian-drbd-options">
        <nvpair id="meridian-drbd-promotable" name="promotable" value="true"/>
        <nvpair id="meridian-drbd-notify" name="notify" value="true"/>
      </meta_attributes>
      <primitive id="meridian-drbd" class="ocf" provider="linbit" type="drbd">
        <instance_attributes id="meridian-drbd-settings">
          <nvpair id="meridian-drbd-resource" name="drbd_resource" value="meridian"/>
        </instance_attributes>
        <operations>
          <op id="meridian-drbd-start" name="start" interval="0" timeout="240s"/>
          <op id="meridian-drbd-stop" name="stop" interval="0" timeout="100s"/>
          <op id="meridian-drbd-promote" name="promote" interval="0" timeout="90s"/>
          <op id="meridian-drbd-demote" name="demote" interval="0" timeout="90s"/>
          <op id="meridian-drbd-promoted" name="monitor" role="Promoted" interval="10s" timeout="20s"/>
          <op id="meridian-drbd-unpromoted" name="monitor" role="Unpromoted" interval="20s" timeout="20s"/>
        </operations>
      </primitive>
    </clone>
  </resources>
  <constraints>
    <rsc_colocation id="meridian-with-drbd" rsc="meridian" with-rsc="meridian-drbd-clone" with-rsc-role="Promoted" score="INFINITY"/>
    <rsc_order id="meridian-after-drbd" first="meridian-drbd-clone" first-action="promote" then="meridian" then-action="start"/>
    <!-- The backup volume follows the Region, and never moves it. -->
    <rsc_colocation id="meridian-backup-with-volume" rsc="meridian-backup" with-rsc="meridian-volume" score="INFINITY" influence="false"/>
    <rsc_order id="meridian-backup-after-volume" first="meridian-volume" then="meridian-backup"/>
    <rsc_order id="meridian-node-after-backup" first="meridian-backup" then="meridian-node" kind="Optional"/>
    <!-- After a node has ended twice, the other machine takes over if it can. Unlike a migration-threshold, this bans no machine. -->
    <rsc_location id="meridian-where-the-node-lasts" rsc="meridian">
      <rule id="meridian-few-failures" score="5000" boolean-op="or">
        <expression id="meridian-no-failure" attribute="fail-count-meridian-node#monitor_2000" operation="not_defined"/>
        <expression id="meridian-one-failure" attribute="fail-count-meridian-node#monitor_2000" operation="lt" value="2" type="integer"/>
      </rule>
    </rsc_location>
  </constraints>
</configuration>
