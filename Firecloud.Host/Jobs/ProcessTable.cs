using System.Globalization;

namespace Firecloud.Host.Jobs;

/// <summary>Finds the descendants of this process in /proc.</summary>
internal static class ProcessTable
{
    /// <summary>Lists all descendants of this process, including those that have exited and are not yet reaped.</summary>
    /// <param name="excluded">The IDs of the processes to omit, together with their descendants.</param>
    public static List<(int Id, int Group)> GetDescendants(HashSet<int> excluded)
    {
        var children = ReadAll().Where(p => !excluded.Contains(p.Id)).ToLookup(p => p.Parent, p => (p.Id, p.Group));
        var found = children[Environment.ProcessId].ToList();
        for (var i = 0; i < found.Count; i++)
            found.AddRange(children[found[i].Id].Where(p => p.Id != Environment.ProcessId));
        return found;
    }

    private static List<(int Id, int Parent, int Group)> ReadAll()
    {
        List<(int, int, int)> processes = [];
        foreach (var directory in Directory.EnumerateDirectories("/proc"))
        {
            if (!int.TryParse(Path.GetFileName(directory), CultureInfo.InvariantCulture, out var id))
                continue;
            try
            {
                // The format is "pid (name) state parent group ...". Parse from the last closing parenthesis, because the name
                // may contain any character.
                var stat = File.ReadAllText($"{directory}/stat");
                if (stat[(stat.LastIndexOf(')') + 1)..].Split(' ') is [_, _, var parent, var group, ..])
                    processes.Add((id, ParseInt(parent), ParseInt(group)));
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The process has exited, or /proc hides it from this user.
            }
        }
        return processes;

        static int ParseInt(string text) => int.Parse(text, CultureInfo.InvariantCulture);
    }
}
