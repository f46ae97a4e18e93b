using Akka.Configuration;
using Akka.Configuration.Hocon;

namespace Firecloud.Common.Settings;

/// <summary>Detects HOCON that Akka's parser would misread silently, or that would crash it.</summary>
internal static class HoconValidator
{
    /// <summary>Checks a text before Akka parses the <see cref="HoconSyntax.Text"/> of the result.</summary>
    /// <param name="file">The file name to use in error messages.</param>
    /// <param name="text">The HOCON text of the file.</param>
    /// <exception cref="ConfigurationException">The text is malformed, or a setting refers to itself.</exception>
    public static HoconSyntax Check(string file, string text)
    {
        var syntax = new HoconSyntax(file, text);
        // Akka would overflow the stack when it reads such a setting.
        if (syntax.References.Find(reference => IsCircular(reference, syntax.References)) is { } circular)
        {
            throw syntax.Error(
                circular.Path,
                $"${{{SecretText.Redact(circular.Target)}}} refers to the setting itself. Write the complete value in one place.",
                circular.Line
            );
        }
        return syntax;
    }

    /// <summary>
    /// Rejects a configuration that merges a substituted section (<c>${path}</c>) with other settings, because Akka would ignore
    /// the substituted settings.
    /// </summary>
    /// <param name="file">The file name to use in error messages.</param>
    /// <param name="parsed">The configuration as parsed, without fallbacks.</param>
    /// <exception cref="ConfigurationException">The settings of a substituted section would be ignored.</exception>
    public static void CheckSubstitutions(string file, Config parsed)
    {
        var sections = parsed.Substitutions?.Where(s => s.ResolvedValue?.IsObject() == true) ?? [];
        if (sections.Except(StandaloneSubstitutions(parsed.Root)).FirstOrDefault() is { } dropped)
        {
            throw new ConfigurationException(
                $"{file}: the section ${{{dropped.Path}}} cannot be merged with other settings and would be ignored. "
                    + "Write its settings in place, or include them from a file."
            );
        }
    }

    private static bool IsCircular(HoconReference start, List<HoconReference> references)
    {
        HashSet<HoconReference> reached = [];
        var pending = new Stack<HoconReference>([start]);
        while (pending.TryPop(out var current))
        {
            foreach (var next in references.Where(other => HoconSyntax.Overlap(other.Path, current.Target)))
            {
                if (reached.Add(next))
                    pending.Push(next);
            }
        }
        return reached.Contains(start);
    }

    private static IEnumerable<HoconSubstitution> StandaloneSubstitutions(HoconValue value)
    {
        var elements = value.Values.Where(e => e is not HoconLiteral l || !string.IsNullOrWhiteSpace(l.Value)).ToList();
        return elements is [HoconSubstitution only]
            ? [only]
            : elements
                .OfType<HoconObject>()
                .SelectMany(section => section.Items.Values)
                .Concat(elements.OfType<HoconArray>().SelectMany(list => list))
                .SelectMany(StandaloneSubstitutions);
    }
}
