//! What a stage starts from: an image, the files of a named context, or nothing.

use super::{Builder, StageCursor, State};
use crate::environment::Environment;
use crate::error::{Error, Lines};
use crate::image::{BaseImage, ImageName};
use crate::stage_table::Base;
use crate::step::{Copy, Input, Op, Source, Step, StepId};
use shoal_node_core_image::{ConfigFile, History};

impl<'a> Builder<'a> {
    /// What a stage starts from, if that is no other stage.
    pub(super) fn base(&mut self, base: &Base, cursor: &mut StageCursor) -> Result<State, Error> {
        let wanted = cursor
            .stage
            .platform
            .clone()
            .unwrap_or_else(|| cursor.table.platform.clone());
        let lines = cursor.stage.from.lines;
        let mut state = State {
            top: None,
            layers: Vec::new(),
            file: ConfigFile {
                os: wanted.os.clone(),
                architecture: wanted.architecture.clone(),
                variant: wanted.variant.clone(),
                ..ConfigFile::default()
            },
            inherited: 0,
            platform: wanted.clone(),
            scope: Environment::default(),
            list: None,
            env: Environment::default(),
            hidden: Vec::new(),
            rooted: false,
        };
        state.file.config.working_dir = "/".into();
        match base {
            Base::Image(name) => {
                let image = self.image(name)?;
                self.spend(image.file.history.len() * 200)?;
                // What the base says of its own making is not true of the new image.
                state.file = ConfigFile {
                    comment: String::new(),
                    docker_version: String::new(),
                    build_cache: Default::default(),
                    ..image.file.clone()
                };
                state.file.config.on_build = Default::default();
                let actual = image.file.platform().normalized();
                if !actual.os.is_empty()
                    && (&actual.os, &actual.architecture) != (&wanted.os, &wanted.architecture)
                {
                    let message = format!("{} is for {actual}, and the build is for {wanted}", name.name);
                    let comments = &cursor.stage.from.comments;
                    self.lint
                        .warn("InvalidBaseImagePlatform", message, lines, comments);
                    state.platform = actual;
                }
                whole_history(&mut state.file);
                state.inherited = state.file.history.len();
                state.env = Environment::new(&image.file.config.env);
                state.scope = state.env.clone();
                state.file.config.env = Default::default();
                let shown = self.name(cursor, &format!("FROM {}", image.shown));
                state.top = self.image_step(name, shown, lines)?;
            }
            Base::Files(name) => {
                let history = format!("FROM {name}");
                let step = Step {
                    name: self.name(cursor, &history),
                    inputs: vec![Input {
                        from: Source::Named(name.clone()),
                        path: "/".into(),
                        kept: None,
                        unpack: false,
                    }],
                    op: Op::Copy(Copy {
                        destination: "/".into(),
                        into: true,
                        ..Copy::default()
                    }),
                    ..self.step(&state, cursor, lines)
                };
                self.add(&mut state, step, history)?;
            }
            Base::Scratch | Base::Stage(_) => {}
        }
        Ok(state)
    }

    pub fn image(&self, name: &ImageName) -> Result<&'a BaseImage, Error> {
        let unknown = || Error::new(format!("the image {} is not known", name.name));
        self.images.get(name).ok_or_else(unknown)
    }

    /// The step of a base image. None for one without layers.
    pub fn image_step(
        &mut self,
        name: &ImageName,
        shown: String,
        lines: Lines,
    ) -> Result<Option<StepId>, Error> {
        let image = self.image(name)?;
        if image.file.rootfs.diff_ids.is_empty() {
            return Ok(None);
        }
        if let Some(id) = self.known.get(name) {
            return Ok(Some(*id));
        }
        let id = self.graph.steps.len();
        self.graph.steps.push(Step {
            id,
            name: shown,
            lines,
            platform: name.platform.clone(),
            parent: None,
            inputs: Vec::new(),
            op: Op::Image {
                name: name.clone(),
                digest: image.digest.clone(),
            },
            no_cache: false,
            place: format!("FROM {}", name.name),
            stack: None,
        });
        self.known.insert(name.clone(), id);
        Ok(Some(id))
    }
}

/// One entry for each layer: images of other builders have fewer, and tools count them.
fn whole_history(file: &mut ConfigFile) {
    let layers = file.rootfs.diff_ids.len();
    let told = file.history.iter().filter(|entry| !entry.empty_layer).count();
    if told == layers {
        return;
    }
    if told > layers {
        file.history.clear();
    }
    let missing = if told > layers { layers } else { layers - told };
    file.history.extend((0..missing).map(|_| History {
        created: file.created.clone(),
        comment: "base image".into(),
        ..History::default()
    }));
}
