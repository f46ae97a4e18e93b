namespace Firecloud.TestSupport.Processes;

/// <summary>The generated part of a Markdown file, which lies between the comments "NAME:start" and "NAME:end".</summary>
/// <param name="Page">The path of the file, relative to the repository.</param>
/// <param name="Name">The name in the comments.</param>
internal sealed record DocumentSection(string Page, string Name)
{
    private string FullPath => Path.Combine(Command.Root, Page);

    public string Read()
    {
        var text = File.ReadAllText(FullPath);
        return text[Find(text)];
    }

    public void Write(string content)
    {
        var text = File.ReadAllText(FullPath);
        var section = Find(text);
        File.WriteAllText(FullPath, text[..section.Start] + content + text[section.End..]);
    }

    private Range Find(string text)
    {
        var (start, end) = ($"<!-- {Name}:start -->", $"<!-- {Name}:end -->");
        var from = text.IndexOf(start + '\n', StringComparison.Ordinal);
        var to = text.IndexOf(end, StringComparison.Ordinal);
        if (from < 0 || to < from)
            throw new SetupException($"{Page} has no section '{Name}'. Add the lines {start} and {end}.");
        return (from + start.Length + 1)..to;
    }
}
