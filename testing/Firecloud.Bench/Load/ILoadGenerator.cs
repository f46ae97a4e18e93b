namespace Firecloud.Bench.Load;

/// <summary>Generates the calls of a benchmark load.</summary>
internal interface ILoadGenerator
{
    void Start();

    /// <summary>Stops sending calls. The returned task completes when all in-flight calls have completed.</summary>
    Task StopAsync();
}
