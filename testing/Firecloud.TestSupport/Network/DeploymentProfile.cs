namespace Firecloud.TestSupport.Network;

/// <summary>The delays of a typical deployment, which the fault-injection tests and the benchmarks emulate.</summary>
/// <param name="Name">The name that selects the profile.</param>
/// <param name="RoundTrip">The shortest round-trip time between two members. The MTU of their links is 1,500 bytes.</param>
/// <param name="Jitter">The largest random delay that is added to a round trip.</param>
/// <param name="SyncDelay">The time that is added to each sync.</param>
internal sealed record DeploymentProfile(string Name, TimeSpan RoundTrip, TimeSpan Jitter, TimeSpan SyncDelay)
{
    /// <summary>Gets the profile without delays.</summary>
    public static DeploymentProfile Local { get; } = new("local", TimeSpan.Zero, TimeSpan.Zero, TimeSpan.Zero);

    /// <summary>Gets the profile of members in different availability zones, with network-attached disks.</summary>
    public static DeploymentProfile Zones { get; } =
        new("zones", TimeSpan.FromMilliseconds(1.5), TimeSpan.Zero, TimeSpan.FromMilliseconds(3));

    public static DeploymentProfile Regions { get; } =
        new("regions", TimeSpan.FromMilliseconds(50), TimeSpan.FromMilliseconds(10), Zones.SyncDelay);

    public static IReadOnlyList<DeploymentProfile> All { get; } = [Local, Zones, Regions];
}
