namespace Firecloud.Server.Resp.Connections;

/// <summary>A period during which the connections of the Redis listener start no commands.</summary>
internal sealed class ClientPause
{
    private readonly TaskCompletionSource<bool> _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool _splitsPipelines;

    /// <summary>Gets a task that completes when the connections may continue.</summary>
    public Task<bool> Ended => _ended.Task;

    /// <summary>
    /// Gets or sets a value indicating whether the pause also applies in the middle of a pipeline. It does not at first, because
    /// some clients resend a whole pipeline if one of its responses is missing.
    /// </summary>
    public bool SplitsPipelines
    {
        get => _splitsPipelines;
        set => _splitsPipelines = value;
    }

    public void End() => _ended.SetResult(true);
}
