using System.Reflection;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Runtime;

/// <summary>
/// Provides an actor with the settings, configuration, peers and codec for one epoch. When a new configuration is installed, each
/// actor replaces its context by calling <see cref="WithConfiguration"/>. The replica actor does so first.
/// </summary>
internal sealed class NodeContext
{
    /// <param name="settings">The settings of the node.</param>
    /// <param name="record">
    /// The most recent stored cluster configuration, or null to use the initial configuration from the settings.
    /// </param>
    /// <param name="boot">The random ID of this run of the node.</param>
    /// <param name="log">The node's logger, which must be thread-safe.</param>
    /// <param name="time">The clock of the node.</param>
    public NodeContext(NodeSettings settings, ConfigurationRecord? record, ulong boot, ILoggingAdapter log, TimeProvider time)
        : this(
            settings,
            record ?? new ConfigurationRecord(settings.Configuration),
            boot,
            new SharedNodeState(settings, log, time)
        ) { }

    private NodeContext(NodeSettings settings, ConfigurationRecord record, ulong boot, SharedNodeState shared)
    {
        Settings = settings;
        Record = record;
        Boot = boot;
        Shared = shared;
        Codec = new FrameCodec(record.Configuration, shared);
        Peers = new PeerTable(record.Configuration, settings.Self, shared);
    }

    /// <summary>Gets the Firecloud version number without the commit hash.</summary>
    public static string ProgramVersion { get; } =
        typeof(NodeContext)
            .Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()
            ?.InformationalVersion.Split('+')[0]
        ?? "";

    public NodeSettings Settings { get; }

    /// <summary>Gets the installed cluster configuration record.</summary>
    public ConfigurationRecord Record { get; }

    public Configuration Configuration => Record.Configuration;

    /// <summary>Gets the index of this node in the member list. The index does not change while the node runs.</summary>
    public int Self => Settings.Self;

    /// <summary>
    /// Gets the random ID that is generated at every start, so that ballots and request IDs from an earlier run are never reused.
    /// </summary>
    public ulong Boot { get; }

    public SharedNodeState Shared { get; }

    public FrameCodec Codec { get; }

    public PeerTable Peers { get; }

    public NodeCounters Counters => Shared.Counters;

    /// <summary>Gets the clock of the node, which also drives the timers of the actors.</summary>
    public TimeProvider Time => Shared.Time;

    /// <summary>Gets the latest view of the other cells, which the coordinator maintains.</summary>
    public CellView OtherCells => Shared.OtherCells ?? CellView.CreateInitial(Configuration.Placement);

    /// <summary>Gets the hooks of a node in a test cluster, or null for any other node.</summary>
    public INodeTestHooks? TestHooks { get; init; }

    /// <summary>Gets the credential reloader, or null if the actors are not hosted by a <c>FirecloudNode</c>.</summary>
    public SettingsReloader? Reloader { get; init; }

    /// <summary>Returns a context for the same node with a newly installed configuration.</summary>
    public NodeContext WithConfiguration(ConfigurationRecord record) =>
        new(Settings, record, Boot, Shared) { TestHooks = TestHooks, Reloader = Reloader };

    /// <summary>Returns true if every other member has supported a protocol version in its latest session.</summary>
    public bool HaveAllMembersSupported(byte version, PeerDirectory peers) =>
        peers.HaveAllMembersSupported(version, Configuration.Votes.AllMembers.Without(Self));

    /// <summary>Returns true if the cluster can delete a range at once.</summary>
    /// <remarks>
    /// That raises the epoch. A cluster in memory restarts in the first epoch, and would then issue lower fencing tokens.
    /// </remarks>
    public bool MayDeleteRanges(PeerDirectory peers) =>
        Settings.Storage.IsOnDisk
        && !Configuration.Placement.HasOtherCells
        && HaveAllMembersSupported(DeletedRanges.FirstVersion, peers);

    public string GetMemberAddress(int member) => Configuration.Members[member].ToString();
}
