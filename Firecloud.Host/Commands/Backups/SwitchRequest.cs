using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Receives the operator's statement that the application has stopped, from standard input or as a file.</summary>
internal sealed class SwitchRequest
{
    private const string Word = "switch";

    private readonly string? _file;
    private bool _isTyped;

    /// <param name="file">The file whose creation is the request, or null to read standard input.</param>
    /// <exception cref="BadInputException">The file exists already.</exception>
    public SwitchRequest(string? file)
    {
        if (Path.Exists(file))
            throw new BadInputException($"{file} exists already. Delete it, and create it when the application has stopped.");
        _file = file;
        if (file is null)
            new Thread(ReadInput) { IsBackground = true, Name = "stdin" }.Start();
    }

    /// <summary>Gets the action with which the operator requests the switch.</summary>
    public string Instruction => _file is null ? $"type '{Word}' and press Enter" : $"create {_file}";

    /// <summary>Returns true once for each request.</summary>
    public bool TryTake()
    {
        if (!File.Exists(_file))
            return Interlocked.Exchange(ref _isTyped, false);
        File.Delete(_file);
        return true;
    }

    private void ReadInput()
    {
        var hasRequest = false;
        try
        {
            while (Console.ReadLine() is { } line)
            {
                var isRequest = line.Trim().Equals(Word, StringComparison.OrdinalIgnoreCase);
                hasRequest |= isRequest;
                if (isRequest)
                    Volatile.Write(ref _isTyped, true);
                else
                    Printer.PrintError($"To switch, stop the application, and then {Instruction}.");
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Unreadable input, as under nohup, counts as closed.
        }
        if (!hasRequest)
            Printer.PrintError("Standard input is closed, so this follower cannot switch. Restart it with --switch-file.");
    }
}
