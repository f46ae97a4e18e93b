namespace Firecloud.Lab.Bottleneck;

/// <summary>The links and the load of a bottleneck run.</summary>
internal sealed record BottleneckOptions
{
    private const int MaxPendingBytes = 256 << 20;

    /// <summary>Gets the rate of each member's uplink.</summary>
    public int MegabitsPerSecond { get; init; } = 100;

    /// <summary>Gets the time in which an uplink sends its full queue.</summary>
    public int QueueMs { get; init; } = 20;

    public int ValueBytes { get; init; } = 20_000;

    /// <summary>Gets the offered loads as multiples of the capacity, in ascending order.</summary>
    public IReadOnlyList<double> Steps { get; init; } = [0.5, 1, 2, 5, 10];

    public int Connections { get; init; } = 2000;

    /// <summary>Gets a value indicating whether the clients connect to a member other than the owner.</summary>
    public bool IsForwarded { get; init; }

    /// <summary>Gets a value indicating whether a TCP connection competes for the owner's uplink.</summary>
    public bool HasCompetitor { get; init; }

    public int BytesPerSecond => MegabitsPerSecond * 125_000;

    /// <summary>Gets the number of connections, reduced so that the pending values fit into memory.</summary>
    public int UsableConnections => Math.Min(Connections, MaxPendingBytes / ValueBytes);
}
