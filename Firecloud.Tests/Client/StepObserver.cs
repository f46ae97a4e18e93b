using Firecloud.Client;

namespace Firecloud.Tests.Client;

/// <summary>Calls an action synchronously for each progress report of one step.</summary>
internal sealed class StepObserver(string step, Action<BulkProgress> action) : IProgress<BulkProgress>
{
    public void Report(BulkProgress value)
    {
        if (value.Step == step)
            action(value);
    }
}
