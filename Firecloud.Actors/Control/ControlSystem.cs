using System.Globalization;
using Akka.Actor;
using Akka.Cluster;
using Akka.Cluster.Tools.Singleton;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Settings;
using AkkaMember = Akka.Cluster.Member;
using MemberStatus = Akka.Cluster.MemberStatus;

namespace Firecloud.Actors.Control;

/// <summary>
/// One incarnation of the actor system in which a node takes part in Akka.Cluster. The system is separate from the data node's,
/// because Akka.Cluster must down and quarantine unreachable nodes before the singleton can move.
/// </summary>
internal sealed class ControlSystem
{
    private const string Name = "firecloud-control";
    private const string SingletonName = "singleton";
    private const string MemberRole = "member";
    private const string SpareRole = "spare";
    private const string AddressRole = "address=";
    private const string ZoneRole = "zone=";
    private const string FreeBytesRole = "free-bytes=";

    private readonly Cluster _cluster;

    /// <summary>Starts the actor system without joining a cluster. The constructor blocks for a fraction of a second.</summary>
    /// <param name="owner">The actor system of the node, which provides the secrets and the shared timer.</param>
    /// <param name="settings">The settings of the node.</param>
    /// <param name="freeBytes">The free disk space that a spare advertises, or null.</param>
    public ControlSystem(ActorSystem owner, NodeSettings settings, long? freeBytes)
    {
        System = AkkaOverUdp.CreateSystem(Name, CreateConfig(owner.Settings.Config, settings, freeBytes));
        // Send fewer keep-alives, because gossip opens a session with every node but rarely uses it.
        PeerDirectory.For(System).IsIdle = true;
        _cluster = Cluster.Get(System);
        if (owner.Scheduler is SleepingScheduler scheduler)
            ((SleepingScheduler)System.Scheduler).SharedTimer = scheduler.SharedTimer;
    }

    /// <summary>Gets the Akka configuration that is identical on all nodes, including the allowlists.</summary>
    public static Config FixedConfig { get; } = ConfigurationFactory.FromResource<ControlSystem>("Firecloud.Actors.control.conf");

    public ActorSystem System { get; }

    /// <summary>Gets the address of the control port as <c>host:port</c>.</summary>
    public string Address => Format(_cluster.SelfAddress);

    /// <summary>Gets a value indicating whether an Akka cluster has accepted this system and has not downed it.</summary>
    public bool IsJoined =>
        !_cluster.IsTerminated && LiveMembers.Any(member => member.UniqueAddress == _cluster.SelfUniqueAddress);

    private IEnumerable<AkkaMember> LiveMembers =>
        _cluster.State.Members.Where(member => member.Status is MemberStatus.Joining or MemberStatus.WeaklyUp or MemberStatus.Up);

    /// <summary>Joins the Akka cluster of the given control address, or bootstraps one if the address is this system's.</summary>
    public void Join(string address) => _cluster.Join(Akka.Actor.Address.Parse($"akka.udp://{Name}@{address}"));

    /// <summary>Makes this system a candidate for running the given actor as the cluster singleton.</summary>
    public void OfferSingleton(Props singleton) =>
        System.ActorOf(
            ClusterSingletonManager.Props(
                singleton,
                PoisonPill.Instance,
                ClusterSingletonManagerSettings.Create(System).WithRole(MemberRole)
            ),
            SingletonName
        );

    /// <summary>Returns true if this system's Akka cluster has a member with the given control address.</summary>
    public bool Contains(string address) => LiveMembers.Any(member => Format(member.Address) == address);

    /// <summary>Returns the current control plane status, with the balancer decision left unset.</summary>
    public ControlPlaneStatus GetStatus()
    {
        var members = LiveMembers.ToArray();
        var unreachable = _cluster.State.Unreachable;
        // After a restart, the previous incarnation of a node remains a member until it is downed.
        var nodes = members
            .OrderBy(unreachable.Contains)
            .ThenBy(member => member.HasRole(SpareRole))
            .Select(member => new InventoryNode(
                FindRole(member, AddressRole) ?? "",
                FindRole(member, ZoneRole),
                member.HasRole(SpareRole),
                !unreachable.Contains(member),
                long.TryParse(FindRole(member, FreeBytesRole), CultureInfo.InvariantCulture, out var bytes) ? bytes : null
            ))
            .DistinctBy(node => node.Address)
            .OrderBy(node => node.Address, StringComparer.Ordinal);
        var candidates = Array.FindAll(members, member => member.Status == MemberStatus.Up && member.HasRole(MemberRole));
        var oldest =
            candidates.Length == 0 ? null : candidates.Aggregate((left, right) => left.IsOlderThan(right) ? left : right);
        var balancer = oldest is null || unreachable.Contains(oldest) ? null : FindRole(oldest, AddressRole);
        return new ControlPlaneStatus(Address, IsJoined, [.. nodes], balancer, null);
    }

    /// <summary>Terminates the actor system.</summary>
    /// <param name="notifiesPeers">True to tell the other nodes, so that they do not count this node as unreachable.</param>
    public async Task StopAsync(bool notifiesPeers)
    {
        if (notifiesPeers && IsJoined)
        {
            // Use Down instead of Leave, because a graceful leave needs the agreement of all nodes, whereas Down is only
            // gossiped.
            _cluster.Down(_cluster.SelfAddress);
            await Task.Delay(200).ConfigureAwait(false);
        }
        await System.Terminate().ConfigureAwait(false);
    }

    private static string Format(Address address) => $"{address.Host}:{address.Port}";

    private static string? FindRole(AkkaMember member, string prefix) =>
        member.Roles.FirstOrDefault(role => role.StartsWith(prefix, StringComparison.Ordinal))?[prefix.Length..];

    private static Config CreateConfig(Config node, NodeSettings settings, long? freeBytes)
    {
        var ms = (long)settings.Control.Interval.TotalMilliseconds;
        var level = node.GetString("akka.loglevel").Equals("DEBUG", StringComparison.OrdinalIgnoreCase) ? "INFO" : "OFF";
        string?[] roles =
        [
            settings.Join is null ? MemberRole : SpareRole,
            $"{AddressRole}{settings.Address}",
            settings.Control.Zone is { } zone ? ZoneRole + zone : null,
            freeBytes is null ? null : $"{FreeBytesRole}{freeBytes}",
        ];
        // The control port accepts only the members' secret, not client secrets.
        var text = $$"""
            firecloud.security.secrets = {{Hocon.List(Secrets.GetEntries(node))}}
            firecloud.security.allow-insecure = {{(Secrets.AllowsInsecure(node) ? "on" : "off")}}
            akka {
              loglevel = {{level}}
              stdout-loglevel = {{level}}
              remote.firecloud-udp {
                hostname = {{Hocon.Quote(settings.Address.Host)}}
                bind-hostname = {{Hocon.Quote(node.GetString($"{UdpSettings.Section}.bind-hostname", ""))}}
                port = {{settings.Control.Port}}
              }
              cluster {
                roles = {{Hocon.List(roles.OfType<string>())}}
                split-brain-resolver.keep-majority.role = {{MemberRole}}
                split-brain-resolver.stable-after = {{10 * ms}} ms
                down-removal-margin = {{2 * ms}} ms
                periodic-tasks-initial-delay = {{ms}} ms
                gossip-interval = {{2 * ms}} ms
                leader-actions-interval = {{ms}} ms
                unreachable-nodes-reaper-interval = {{2 * ms}} ms
                failure-detector.heartbeat-interval = {{2 * ms}} ms
                failure-detector.acceptable-heartbeat-pause = {{6 * ms}} ms
              }
            }
            """;
        return ConfigurationFactory
            .ParseString(text)
            .WithFallback(FixedConfig)
            .WithFallback(AkkaOverUdp.Config)
            .WithFallback(ClusterSingleton.DefaultConfig());
    }
}
