using Firecloud.Actors.Settings;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The pools in which Redis clients wait for memory, so that a heavy load does not get them evicted.</summary>
internal sealed class RespMemory(RespSettings settings, TimeProvider time)
{
    // Admitting more large commands would only make them queue later and lengthen the pauses of the garbage collector.
    private const long MaxInputBytes = 16 << 20;

    /// <summary>Gets the pool for the values that commands read.</summary>
    public FairSemaphore OutputReservations { get; } = CreatePool(settings, long.MaxValue, time);

    /// <summary>Gets the pool for the arguments of large commands.</summary>
    public FairSemaphore InputReservations { get; } = CreatePool(settings, MaxInputBytes, time);

    /// <summary>Gets the pool for the requests of commands with many keys.</summary>
    public FairSemaphore KeyReservations { get; } = CreatePool(settings, MaxInputBytes, time);

    /// <summary>Gets the pool for the published messages in flight.</summary>
    public FairSemaphore PublishReservations { get; } = CreatePool(settings, MaxInputBytes / 2, time);

    /// <summary>Gets the pool that limits the number of parsed commands in long pipelines.</summary>
    public FairSemaphore CommandReservations { get; } = MemoryReservation.CreatePool(4L * settings.MaxPipeline, time);

    private static FairSemaphore CreatePool(RespSettings settings, long maxBytes, TimeProvider time) =>
        MemoryReservation.CreatePool(Math.Min(settings.MemoryBytes / 4, maxBytes), time);
}
