using System.Globalization;
using Firecloud.Client.Backup;
using Spectre.Console;

namespace Firecloud.Host.Shell;

/// <summary>
/// Shows the progress of a backup, restore, export, import or deletion. The bar is drawn on standard error, because standard
/// output may carry data.
/// </summary>
internal static class ProgressBar
{
    /// <summary>
    /// Runs an operation and shows its progress. No progress bar is shown if JSON output is selected or an output stream is
    /// redirected.
    /// </summary>
    public static async Task<T> RunAsync<T>(bool json, Func<IProgress<BackupProgress>?, Task<T>> run)
    {
        if (json || Console.IsErrorRedirected || Console.IsOutputRedirected)
            return await run(null);
        var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(Console.Error) });
        return await console
            .Progress()
            .AutoClear(true)
            .Columns(new TaskDescriptionColumn(), new ProgressBarColumn(), new PercentageColumn(), new RemainingTimeColumn())
            .StartAsync(context => run(new ProgressReporter(context)));
    }

    private sealed class ProgressReporter(ProgressContext context) : IProgress<BackupProgress>
    {
        private (string Step, ProgressTask Task)? _currentStep;

        public void Report(BackupProgress value)
        {
            if (_currentStep is not { } current || current.Step != value.Step)
            {
                _currentStep?.Task.StopTask();
                _currentStep = current = (value.Step, context.AddTask(value.Step, maxValue: 1));
            }
            current.Task.Value = value.Fraction;
            var size = value.Bytes == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $", {value.Bytes / 1e6:N1} MB");
            var keys = value.Records.ToString("N0", CultureInfo.InvariantCulture);
            current.Task.Description = $"{value.Step}: {keys} keys{size}";
        }
    }
}
