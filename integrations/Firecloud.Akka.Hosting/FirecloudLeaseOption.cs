using Akka.Actor.Setup;
using Akka.Hosting;
using Akka.Hosting.Coordination;

namespace Firecloud.Hosting;

/// <summary>
/// Selects and configures <see cref="FirecloudLease"/> in Akka.Cluster.Hosting options, such as those of the lease-majority split
/// brain resolver, cluster singletons and cluster sharding.
/// </summary>
/// <remarks>
/// Those options read only <see cref="ConfigPath"/>. To change a setting, first pass the instance to <c>WithFirecloud</c> or
/// <c>WithFirecloudNode</c>. The settings apply to all Firecloud leases of the actor system.
/// </remarks>
public sealed class FirecloudLeaseOption : LeaseOptionBase
{
    internal static readonly string DefaultHocon = new FirecloudLeaseOption().Hocon;

    private string _appliedHocon = DefaultHocon;

    /// <inheritdoc/>
    /// <exception cref="InvalidOperationException">A setting was changed, but was not applied to an actor system.</exception>
    public override string ConfigPath =>
        Hocon == _appliedHocon
            ? FirecloudLease.ConfigPath
            : throw new InvalidOperationException(
                $"The settings of this FirecloudLeaseOption (HeartbeatTimeout = {HeartbeatTimeout}, HeartbeatInterval = "
                    + $"{HeartbeatInterval}, OperationTimeout = {OperationTimeout}, KeyPrefix = {KeyPrefix}) would have no "
                    + "effect, because Akka.Cluster.Hosting reads only its ConfigPath. "
                    + "First pass the same instance as 'lease:' to WithFirecloud or WithFirecloudNode."
            );

    /// <inheritdoc/>
    public override Type Class => typeof(FirecloudLease);

    /// <summary>
    /// Gets or sets how long the lease remains valid after its last renewal. A crashed holder blocks its
    /// successor for this long. The default is 10 seconds.
    /// </summary>
    public TimeSpan HeartbeatTimeout { get; set; } = TimeSpan.FromSeconds(10);

    /// <summary>Gets or sets the interval at which the holder renews the lease. The default is 2 seconds.</summary>
    public TimeSpan HeartbeatInterval { get; set; } = TimeSpan.FromSeconds(2);

    /// <summary>Gets or sets the timeout for acquiring the lease. The default is 5 seconds.</summary>
    public TimeSpan OperationTimeout { get; set; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Gets or sets the prefix of the lock names used for leases. The default is <c>akka/</c>. Akka.NET clusters that share a
    /// store and an actor system name need different prefixes. All nodes of one cluster must use the same prefix.
    /// </summary>
    public string KeyPrefix
    {
        get;
        set => field = value ?? throw new ArgumentNullException(nameof(value));
    } = FirecloudLease.DefaultKeyPrefix;

    private string Hocon =>
        $$"""
            {{FirecloudLease.ConfigPath}} {
              lease-class = "{{Class.FullName}}, {{Class.Assembly.GetName().Name}}"
              key-prefix = {{Common.Settings.Hocon.Quote(KeyPrefix)}}
              heartbeat-timeout = {{HeartbeatTimeout.TotalMilliseconds:0}} ms
              heartbeat-interval = {{HeartbeatInterval.TotalMilliseconds:0}} ms
              lease-operation-timeout = {{OperationTimeout.TotalMilliseconds:0}} ms
            }
            """;

    /// <summary>
    /// Adds the lease's section to the actor system configuration. <c>WithFirecloud</c> and <c>WithFirecloudNode</c> call
    /// this method automatically.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="setup">An Akka setup object. This parameter is ignored.</param>
    /// <exception cref="ArgumentOutOfRangeException">
    /// <see cref="OperationTimeout"/> is not between 25 ms and 20 minutes, <see cref="HeartbeatTimeout"/> is not between 25 ms
    /// and 1 day, or <see cref="HeartbeatInterval"/> is less than 1 ms or not less than half of the heartbeat timeout.
    /// </exception>
    public override void Apply(AkkaConfigurationBuilder builder, Setup? setup = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        var millisecond = TimeSpan.FromMilliseconds(1);
        CheckRange(OperationTimeout, 25 * millisecond, TimeSpan.FromMinutes(20), nameof(OperationTimeout));
        CheckRange(HeartbeatTimeout, 25 * millisecond, TimeSpan.FromDays(1), nameof(HeartbeatTimeout));
        CheckRange(HeartbeatInterval, millisecond, (HeartbeatTimeout / 2) - millisecond, nameof(HeartbeatInterval));
        builder.AddHocon(Hocon, HoconAddMode.Prepend);
        _appliedHocon = Hocon;
    }

    private static void CheckRange(TimeSpan value, TimeSpan minimum, TimeSpan maximum, string name)
    {
        if (value < minimum || value > maximum)
            throw new ArgumentOutOfRangeException(name, value, $"{name} must be between {minimum} and {maximum}.");
    }
}
